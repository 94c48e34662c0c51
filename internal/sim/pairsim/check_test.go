package pairsim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/record"
)

// settings returns the metadata that must be equal in both clusters.
func (c *cluster) settings() string {
	var all []string
	for t := range c.image.Topics() {
		all = append(all, fmt.Sprint(t.Name, t.ID, t.Len(), c.image.Config(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name})))
	}
	for q := range c.image.ClientQuotas() {
		all = append(all, fmt.Sprint("quota", *q.Entity[0].Name, q.Values))
	}
	for a := range c.image.ACLs() {
		all = append(all, "ACL "+a.ResourceName)
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

// partitions describes the partitions whose ISR isn't whole, and the brokers' problems.
func (c *cluster) partitions() (text string) {
	for t := range c.image.Topics() {
		for n, p := range t.Partitions() {
			if len(p.ISR) < len(p.Replicas) || c.leader(t.Name, n) == nil {
				text += fmt.Sprintf("%s-%d %+v; ", t.Name, n, p)
			}
		}
	}
	for _, p := range c.brokers {
		text += fmt.Sprint(p.agent.OwnStatus().Problems)
	}
	return text
}

func batches(l *storage.Log, from kafka.Offset) (all []record.Batch) {
	for from = max(from, l.LogStartOffset()); from < l.EndOffset(); {
		s, err := l.Read(from, 1<<20, true, l.EndOffset())
		must(err)
		rest := bytesOf(&s)
		if len(rest) == 0 {
			break
		}
		for len(rest) > 0 {
			var b record.Batch
			b, rest, err = record.Next(rest)
			must(err)
			all, from = append(all, b), b.NextOffset()
		}
	}
	return all
}

// content returns a log's bytes, or the last value of each key if it is compacted.
func content(l *storage.Log, from kafka.Offset) string {
	if l.Partition().Topic != table {
		return string(slices.Concat(batches(l, from)...))
	}
	last := map[string]string{}
	for _, b := range batches(l, from) {
		for r, err := range b.All() {
			if must(err); r.Value == nil {
				delete(last, string(r.Key))
			} else {
				last[string(r.Key)] = string(r.Value)
			}
		}
	}
	return fmt.Sprint(last)
}

// difference returns "" if all six replicas of each partition are equal.
func (m *model) difference() string {
	a, b := m.roles()
	if a.serving() < 3 || b.serving() > 0 || b.state().Role != pair.Standby || b.state().Switch != 0 || b.state().Filling || a.state().Role != pair.Primary || pair.Rewinds.Read(b.image) != nil {
		return fmt.Sprintf("roles %+v and %+v, %d serve, rewinds %v; %s", a.state(), b.state(), a.serving(), pair.Rewinds.Read(b.image), a.partitions()+b.partitions())
	}
	if a.settings() != b.settings() || !a.inSync() || !b.inSync() {
		return fmt.Sprintf("ISRs or metadata: %s and %s", a.settings(), b.settings())
	}
	if why := m.damage(); why != "" {
		return why
	}
	for t := range a.image.Topics() {
		for n := range t.Partitions() {
			leader := a.leader(t.Name, n)
			if leader == nil || b.leader(t.Name, n) == nil {
				return "no leader of " + t.Name
			}
			start, end := leader.Log().LogStartOffset(), leader.Log().EndOffset()
			for _, p := range slices.Concat(a.brokers, b.brokers) {
				r, err := p.set.LookupID(t.ID, n)
				if err != nil {
					return err.Error()
				}
				l := r.Log()
				from := max(start, m.deleted[r.Partition()])
				if r.HighWatermark() != end || l.LogStartOffset() < start || content(l, from) != content(leader.Log(), from) {
					return fmt.Sprintf("%v on broker %d has %d to %d, epochs %v; the primary has %d to %d, epochs %v; %v",
						r.Partition(), p.id, l.LogStartOffset(), l.EndOffset(), l.Epochs(), start, end, leader.Log().Epochs(), p.agent.OwnStatus().Problems)
				}
			}
		}
	}
	return ""
}

// saved returns the bytes of all saved tails, and of the topics that are kept for good.
func (m *model) saved() string {
	all := []byte(m.copiedAway)
	for _, p := range slices.Concat(m.clusters[0].brokers, m.clusters[1].brokers) {
		dir := p.set.Dirs()[0]
		dir.Space().SetFull(true)
		for range dir.Kept().Topics() {
			dir.Kept().GiveUpOldest()
		}
		dir.Space().SetFull(false)
		dirs, err := p.disk.List("/d")
		must(err)
		for _, d := range dirs {
			forGood := slices.ContainsFunc(kept.Named(p.image, strings.Split(d.Name(), "-")[0]), func(t kept.Topic) bool { return t.AtLeast == kept.ForGood })
			files, _ := p.disk.List("/d/" + d.Name()) // it may be a checkpoint
			for _, f := range files {
				if strings.HasSuffix(f.Name(), storage.DivergedSuffix) || forGood && strings.HasSuffix(f.Name(), logfile.LogSuffix) {
					b, err := p.disk.ReadFile("/d/"+d.Name()+"/"+f.Name(), 1<<30)
					must(err)
					all = append(all, b...)
				}
			}
		}
	}
	return string(all)
}

// settle ends all faults, and waits for equal clusters. Each acknowledged record must then be in
// the log exactly once or, if the round may lose records, in a saved tail.
func (m *model) settle(lossy bool) {
	m.heal()
	m.quiet = true
	m.await("equal clusters", func() string { m.allowCopies(); return m.difference() })
	m.restoreRacks()
	primary, _ := m.roles()
	log, saved := m.expired, m.saved()
	for n := range primary.image.Topic(stream).Partitions() {
		log += content(primary.leader(stream, n).Log(), 0)
	}
	m.acknowledged = slices.DeleteFunc(m.acknowledged, func(value string) bool {
		n := strings.Count(log, value) / 2 // the key and the value
		require(n == 1 || n > 1 && strings.Contains(m.expired, value) || n == 0 && lossy && strings.Contains(saved, value), "%s is in the log %d times", value, n)
		return n == 0
	})
	m.quiet, m.split = false, false
}

// checkChange runs at each step of either cluster.
func (m *model) checkChange() {
	a, b := m.clusters[0], m.clusters[1]
	x, y := a.state().Role, b.state().Role
	require(m.split || x != pair.Primary || y != pair.Primary, "two primaries")
	if x == pair.Standby && y == pair.Standby {
		require(a.settings() == b.settings(), "handed over with other metadata: %s and %s", a.settings(), b.settings())
		m.checkHandover()
	}
}

// checkHandover checks that each replica that may lead next has all acknowledged records.
func (m *model) checkHandover() {
	next, _ := m.roles()
	log := m.expired
	for n, p := range next.image.Topic(stream).Partitions() {
		var copies []*storage.Log
		for _, id := range p.ISR {
			r, err := next.broker(id).set.Lookup(stream, n)
			if must(err); !next.broker(id).dead {
				copies = append(copies, r.Log())
			}
		}
		if copies == nil {
			return
		}
		log += next.records(slices.MinFunc(copies, func(a, b *storage.Log) int { return cmp.Compare(a.EndOffset(), b.EndOffset()) }))
	}
	for _, value := range m.acknowledged {
		require(strings.Contains(log, value), "handed over without %s", value)
	}
}

func takesWrites(r *replica.Replica) bool {
	leads, _ := r.LeadsSince()
	return leads && r.Partition().Topic == stream
}

// checkRefusal checks that a consumer is sent away, without a hint at the local leader.
func (p *process) checkRefusal() {
	req := &wire.FetchRequest{ReplicaID: -1, SessionEpoch: -1, MaxBytes: 1000}
	for _, id := range []kafka.TopicID{p.image.Topic(stream).ID, {1}} {
		req.Topics = append(req.Topics, wire.FetchTopic{ID: id, Partitions: []wire.FetchPartition{{CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}}})
	}
	resp, err := p.fetch(p.address(), req)
	must(err)
	for _, t := range resp.Topics {
		q := t.Partitions[0]
		require(q.ErrorCode == kerr.NotLeaderOrFollower.Code && q.LeaderEpoch < 0, "the standby answers a consumer with %+v", q)
	}
}

// checkLaterFollower fetches like a former leader that has copied an epoch which the new one lacks.
func (c *cluster) checkLaterFollower() {
	r := c.leader(table, 0)
	id, epoch := r.LeaderAndEpoch()
	p := c.brokers[slices.IndexFunc(c.brokers, func(p *process) bool { return p.id != id })]
	last, _ := r.Log().LatestEpoch()
	end := r.Log().EndOffset()
	var out replica.Read
	err := r.Read(c.now, replica.Reader{Follower: p.id, FollowerEpoch: p.epoch}, replica.ReadRequest{Offset: end, LeaderEpoch: epoch, LastFetchedEpoch: last + 1}, &out)
	require(err == nil && out.Diverging && out.DivergingEpoch == last && out.DivergingEnd == end, "a follower with a later epoch isn't told where it diverges: %v", err)
}
