package sim

// After some faults, a partition waits for a person, because any automatic step could lose records.
// This file follows test/faults/drills/README.md in those states, and in no others. The
// partition must then heal with all its records.

import (
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/repair"
)

// callOperator takes one step for a partition that waits, and reports whether there was one.
func (d *partitions) callOperator() bool {
	for id := range int32(d.cfg.Partitions) {
		p, _ := d.partition(id)
		if slices.ContainsFunc(p.Replicas, func(m kafka.BrokerID) bool { return d.moveSecondLog(d.c.node(m), id) }) {
			return true
		}
		if p.Leader != kafka.NoBroker {
			continue
		}
		for _, m := range slices.Concat(p.ISR, p.ELR, p.LastKnownELR) {
			if n := d.c.node(m); n.hadFault(ownPartition(id)) && n.logOf(id) == nil && d.mayLackEnd(n, id) {
				d.c.Stats["restarts for an offline log"]++
				n.restart()
				return true
			}
		}
		// The old disk may have the records that an incomplete replica lacks.
		if slices.ContainsFunc(p.Replicas, p.Incomplete) && slices.ContainsFunc(p.Replicas, func(m kafka.BrokerID) bool { return d.awaitsCopy(d.c.node(m), id) }) {
			d.c.Stats["elections without a replaced disk"]++
			topics := []kmsg.ElectLeadersRequestTopic{{Topic: topicName, Partitions: []int32{id}}}
			d.administer(d.c.nodes[0], &kmsg.ElectLeadersRequest{ElectionType: 1, TimeoutMillis: 15_000, Topics: topics}, func(kmsg.Response) {})
			return true
		}
	}
	return false
}

// moveSecondLog follows the advice for a replica that is offline because both directories had a log
// of it, and reports whether there was one. It moves the log with the older segments away.
func (d *partitions) moveSecondLog(n *raftNode, id int32) bool {
	if !n.serves() {
		return false
	}
	if _, err := n.broker.replicas.Lookup(topicName, id); err == nil || !strings.Contains(err.Error(), "are both logs of this partition") {
		return false
	}
	d.c.Stats[secondLogMoved]++
	n.beforeStart = func() {
		name, older := "/"+ownPartition(id).String(), bothDirs[0]
		one, other := d.segmentsOf(n, bothDirs[0]+name), d.segmentsOf(n, bothDirs[1]+name)
		if one == nil || other == nil { // a disk was replaced since
			return
		}
		if path.Base(other[len(other)-1].name) < path.Base(one[len(one)-1].name) {
			older = bothDirs[1]
		}
		d.c.inspect(func() error { return errors.Join(n.disk.RemoveAll(older+name), n.disk.SyncDir(older)) })
	}
	n.restart()
	return true
}

// mayLackEnd reports whether an offline log has failed before a sync, or is short.
func (d *partitions) mayLackEnd(n *raftNode, id int32) (short bool) {
	if r, err := n.broker.replicas.Lookup(topicName, id); err == nil {
		return r.Log().RecoveryPoint() < r.Log().EndOffset()
	}
	tp := ownPartition(id)
	d.c.inspect(func() error {
		for _, dir := range n.broker.replicas.Dirs() {
			early, _ := dir.EndsEarly(logfile.PartitionDir{Name: tp.String(), Partition: tp})
			short = short || early
		}
		return nil
	})
	return short
}

// awaitsCopy reports whether a replica has no records, because its disk was replaced.
func (d *partitions) awaitsCopy(n *raftNode, id int32) bool {
	name := ownPartition(id).String()
	p, _ := d.partition(id)
	offline := n.logOf(id) == nil || p.Directory(n.id) == kafka.DirLost
	return d.cfg.Files.Disk == diskReplaced && int(n.id) == len(d.c.nodes) && offline &&
		d.segmentsOf(n, "logs/"+name) == nil && d.segmentsOf(n, "logs2/"+name) == nil
}

// lacksSource reports whether a compacted log asks an operator to accept one replica as it is. Its
// leader must be unable to hand over, because all other members of the ISR are incomplete.
func (d *partitions) lacksSource() bool {
	for id := range int32(d.cfg.Partitions) {
		p, _ := d.partition(id)
		electable := func(m kafka.BrokerID) bool { return m != p.Leader && !p.Incomplete(m) }
		if p.Leader == kafka.NoBroker || slices.ContainsFunc(p.ISR, electable) {
			continue
		}
		n := d.c.node(p.Leader)
		asks := func(f repair.Finding) bool { return strings.Contains(f.Why, "accept one as it is") }
		if l := n.logOf(id); l != nil && d.cleaned[id] > 0 && slices.ContainsFunc(n.broker.replicas.Findings(l.Partition()), asks) {
			return true
		}
	}
	return false
}

// lostTail reports whether a lone leader asks for skip-lost, and only for records that were never
// committed or copied. The keeper doesn't protect those, and the cluster can't know that nobody
// needs them.
func (d *partitions) lostTail(id int32, p *metadata.Partition) bool {
	if p.Leader == kafka.NoBroker || len(p.ISR) > 1 {
		return false
	}
	findings := d.c.node(p.Leader).broker.replicas.Findings(ownPartition(id))
	first := slices.IndexFunc(findings, func(f repair.Finding) bool { return f.Lost })
	if first < 0 || findings[first].First < d.end(id) {
		return false
	}
	whole := false // some replica has all committed records
	for _, m := range p.Replicas {
		n := d.c.node(m)
		if l := n.logOf(id); l == nil || (m != p.Leader && l.EndOffset() > findings[first].First) {
			return false
		}
		whole = whole || d.checkFiles(n, id) == nil
	}
	return whole
}
