package sim

// This file has the features of TestTogether that need a script. They act on the run's own topic.

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/tiered"
)

// rigOf lets a script act on a cluster whose faults are random.
func rigOf(c *RaftCluster, stream string) *rig {
	return &rig{director: director{c.w, c.w.Rand(stream)}, c: c, brokers: c.nodes}
}

// alter changes a config of the topic, or of the cluster, as an administrator would.
func (g *rig) alter(topic, key, value string) {
	g.await("a change of "+key, func() string {
		code := g.decide(topicConfigRequest(topic, key, value)).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
		return unless(code == 0, code)
	})
}

// deleteAndRestore deletes the topic while its clients run, and restores it. All checks go on as if
// it had never been away.
func deleteAndRestore(c *RaftCluster, end time.Time) {
	g, d := rigOf(c, "undelete"), c.data
	g.begin(func() {
		g.sleep(5 * time.Second)
		g.alter("", safeguard.KeepDeletedKey, "86400000")
		g.sleep(g.upTo(15 * time.Second))
		for g.activeController(); !g.hasSoundCopies(); g.activeController() {
			g.sleep(200 * time.Millisecond)
		}
		if g.Now.After(end.Add(5*time.Second)) || !g.strikes("delete-topic") {
			return
		}
		id := g.image().Topic(topicName).ID
		d.undeleting = true
		g.delete(id)
		g.sleep(g.upTo(2 * time.Second))
		g.await("the restoration", func() string { return g.tryRestore(id) })
		c.Stats["topics restored"]++
		g.until("sound copies", g.hasSoundCopies)
		d.undeleting = false
	})
}

// hasSoundCopies reports whether each partition is in sync, and no disk is full or has failed.
func (g *rig) hasSoundCopies() bool {
	for id := range int32(g.c.data.cfg.Partitions) {
		p := g.c.stateOf(topicName, id)
		undamaged := slices.ContainsFunc(p.ISR, func(m kafka.BrokerID) bool { return !g.c.data.faulty(m, id) })
		if !undamaged || len(p.ISR) < len(p.Replicas) {
			return false
		}
	}
	return !g.c.data.awaitsLostTail() && !slices.ContainsFunc(g.brokers, func(n *raftNode) bool {
		return !n.serves() || n.filled || n.broker.offline != nil || n.broker.dir().Space().Full()
	})
}

// tryRestore acts like highwater undelete, and returns "" once the topic is back.
func (g *rig) tryRestore(id kafka.TopicID) string {
	var reports []undelete.Report
	for _, n := range g.brokers {
		if !n.serves() || n.broker.image.TopicByID(id) != nil {
			return fmt.Sprintf("n%d has not seen the deletion", n.id)
		}
		reports = append(reports, n.broker.replicas.Kept(undelete.Query{Name: topicName}))
	}
	found := undelete.Merge(reports).Topics[0]
	sources, _ := found.Plan()
	if slices.ContainsFunc(sources, func(s undelete.Source) bool { return !s.Complete }) {
		g.Abandon(noCompleteCopy)
	}
	for index, s := range sources {
		if g.c.data.faulty(s.Broker, int32(index)) {
			g.c.Stats["sources that had a fault"]++
		}
	}
	resp := g.decide(calls.Undelete.Request(undelete.Command{Deletion: found.Deletion(), Name: topicName, Sources: sources}))
	return unless(g.image().TopicByID(id) != nil, schema.ErrorCode(resp))
}

// tierTopic moves the topic's older segments to a store that fails now and then. The checks of the
// logs take the records below a local start from there.
func tierTopic(c *RaftCluster, end time.Time) {
	g, tier := rigOf(c, "tiered"), addRemoteTier(c)
	c.data.uploaded = func(l *storage.Log) (all []record.Batch) {
		for _, s := range tier.listed.List(tiered.Partition{Topic: topicName, TopicID: l.TopicID(), Index: l.Partition().Partition}).Segments {
			if s.State == tiered.CopyFinished {
				all = append(all, asServed(tier.uploads[s.ID], s.Epochs)...)
			}
		}
		slices.SortStableFunc(all, func(a, b record.Batch) int { return cmp.Compare(a.BaseOffset(), b.BaseOffset()) })
		return slices.CompactFunc(all, slices.Equal)
	}
	g.At(end, tier.heal)
	g.begin(func() {
		g.alter(topicName, "remote.storage.enable", "true")
		limit := []string{"local.retention.bytes", "local.retention.ms"}[g.Rand("local retention").IntN(2)]
		g.alter(topicName, limit, fmt.Sprint(2000+g.rand.IntN(3000)))
	})
	for _, n := range c.nodes {
		n.skipsUploaded = g.oneIn(2)
		g.begin(g.forever(2*time.Second, func() {
			if n.serves() {
				n.broker.begin(func() { g.useTier(n) })
			}
		}))
	}
}

// asServed returns uploaded batches as readers get them: in no higher epoch than the catalogue's.
func asServed(uploaded []record.Batch, epochs []tiered.Epoch) (served []record.Batch) {
	for _, b := range uploaded {
		listed := b.PartitionLeaderEpoch()
		for _, e := range epochs {
			if e.Start <= b.LastOffset() {
				listed = e.Epoch
			}
		}
		if b.PartitionLeaderEpoch() > listed {
			b = slices.Clone(b)
			b.SetPartitionLeaderEpoch(listed)
		}
		served = append(served, b)
	}
	return served
}

// useTier applies the local retention to one replica, and reads some of its remote records.
func (g *rig) useTier(n *raftNode) {
	d, id := g.c.data, g.rand.Int32N(int32(g.c.data.cfg.Partitions))
	l := n.logOf(id)
	if l == nil {
		return
	}
	_, err := l.DeleteOldSegments(n.clock())
	must(n.broker.unlessRotten(l, err))
	if l.LocalStartOffset() == 0 {
		return
	}
	offset := g.rand.Int64N(l.LocalStartOffset())
	p := g.consume(n, topicName, id, offset, 1)
	got := file{data: p.RecordBatches}
	for _, b := range got.batches() {
		i := find(d.committed[id], b.BaseOffset())
		require(i >= 0 && d.committed[id][i] == writtenOf(b) && b.BaseOffset() <= offset, "T5: n%d serves a wrong batch for offset %d", n.id, offset)
		offset = b.NextOffset()
		g.c.Stats["remote batches read"]++
	}
	var aborted []storage.AbortedTxn
	for _, a := range p.AbortedTransactions {
		aborted = append(aborted, storage.AbortedTxn{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
	}
	d.checkOutcomes(n, id, got, aborted)
}

// addStandby lets a second cluster follow, with crashes, pauses and cuts of its own. After the
// checks of the first cluster they switch, and the second must have all committed records.
func addStandby(c *RaftCluster, end time.Time) {
	cfg, data := c.cfg, c.data.cfg
	cfg.IDOffset, cfg.Observers = 10, 0
	data.Operations, data.Files.Disk, data.Silences = OperationsConfig{}, "", nil
	other := NewDataCluster(c.w, cfg, data)
	other.data.copies = true
	l := newPairLink(director{c.w, c.w.Rand("link")}, rigOf(c, "east"), rigOf(other, "west"))
	east, west := l.sides[0], l.sides[1]
	for _, n := range other.nodes {
		n.startAfter(0)
	}
	other.faults(end)
	l.rough = true
	l.At(end, func() {
		l.rough = false
		other.heal()
	})
	l.begin(func() { west.follow(east) })
	c.epilogue = func() error {
		c.data.copies = true
		return l.play(func() {
			west.takeOver()
			for id := range int32(data.Partitions) {
				for _, m := range other.stateOf(topicName, id).Replicas {
					l.await("a whole copy", func() string {
						v := c.data.checkFiles(other.node(m), id)
						return unless(v == nil, v)
					})
				}
			}
			c.Stats["switches to the standby"]++
		})
	}
}
