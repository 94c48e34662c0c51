package sim

// This file decides when a broker may lose unsynced records in a run that also damages files; see
// FilesConfig.LosesPower. Such a power failure takes one copy of the newest records, so no other
// fault may take the second one until the broker has caught up.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// sparesUnsynced reports whether the partitions have to survive the loss of a broker's unsynced
// records, despite the damage so far.
func (d *partitions) sparesUnsynced(n *raftNode) bool {
	if !d.losesFiles() {
		return true
	}
	if last := d.c.nodes[len(d.c.nodes)-1]; d.undeleting || (d.cfg.Files.Disk != "" && last != n && !d.hasCaughtUp(last)) {
		return false
	}
	for id := range int32(d.cfg.Partitions) {
		p, _ := d.partition(id)
		hasAll := func(m kafka.BrokerID) bool {
			return m != n.id && (!d.faulty(m, id) || d.checkFiles(d.c.node(m), id) == nil)
		}
		if p.HasReplica(n.id) && !slices.ContainsFunc(p.ISR, hasAll) {
			return false
		}
	}
	return true
}

// hasCaughtUp reports whether a broker has all its directories, and is in all its ISRs.
func (d *partitions) hasCaughtUp(n *raftNode) bool {
	return n.serves() && n.broker.offline == nil && d.inAllISRs(n.id)
}

// awaitsLostTail reports whether a broker may still lack records after a power failure.
func (d *partitions) awaitsLostTail() bool {
	return slices.ContainsFunc(d.c.nodes, func(n *raftNode) bool { return d.crashed[n.id].lossy })
}

// mayKill is like crash, for a fault that ends a process while its disk keeps everything.
func (d *partitions) mayKill(n *raftNode) bool {
	if !d.cfg.Files.LosesPower || d.cfg.Operations.Synced {
		return true
	}
	_, ok := d.admitCrash(n, false)
	return ok
}
