package pairsim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// scripts reach what random rounds rarely do. A mutant with the same name runs only its script.
var scripts = map[string]func(*model){
	"known-fork":        lateReturn(func(*cluster) {}, 5, true),
	"fork-in-log":       lateReturn(forgetForks, 0, true),
	"deleted-fork":      lateReturn(forgetForks, 1, false),
	"deleted-to-end":    lateReturn(forgetForks, 3, false),
	"deleted-beyond":    lateReturn(forgetForks, 5, false),
	"no-receipt":        lateReturn(forgetPromotion, 1, false),
	"no-receipt-to-end": lateReturn(forgetPromotion, 3, false),
	"no-receipt-beyond": lateReturn(forgetPromotion, 5, false),
	"no-receipt-table":  (*model).rejoinExpiredTable,
	"absent-replica":    (*model).rejoinWithoutReplica,
	"early-discard":     (*model).truncateBeforeRewind,
	"thinned-prefix":    (*model).leadWithPrefix,
	"reassigning":       (*model).rejoinWhileMoving,
	"late-replica":      (*model).createOnFullDisks,
	"stale-problem":     (*model).returnWithoutTopic,
}

func TestScripts(t *testing.T) {
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			if err := play(t, 2, script); err != nil {
				t.Error(err)
			}
		})
	}
}

// fork promotes the standby after alone has changed the primary, and leaves that fenced.
func (m *model) fork(alone func(*cluster)) (a, b *cluster) {
	a, b = m.roles()
	m.settle(false)
	m.quiet = true
	m.sleep(3 * time.Second)
	m.cut, m.split = true, true
	m.sleep(time.Second)
	alone(a)
	m.insist(b, standby.Order{Verb: standby.Promote, Force: true})
	m.await("the promotion", func() string { return unless(b.serving() == 3) })
	m.fence(a, b)
	m.sleep(time.Second)
	return a, b
}

// forgetForks writes the receipt of a promotion during which no partition had a leader.
func forgetForks(c *cluster) {
	forks := pair.Receipt.Read(c.image)
	for i := range forks {
		forks[i].End, forks[i].LastEpoch = pair.UnknownEnd, c.state().Epoch-1
	}
	for _, r := range new(c.state()).Write(c.image, map[pair.List][]pair.Fork{pair.Receipt: forks}) {
		c.write(controller.Record{Message: r})
	}
}

// forgetPromotion makes the term look like one that has begun with a switch.
func forgetPromotion(c *cluster) {
	s := c.state()
	s.Promotion.Term = 0
	c.write(controller.Record{Message: s.Record()})
}

// lateReturn rejoins with three records beyond the fork, after the new primary has deleted some of
// its own. exact means that nothing below the fork may be saved.
func lateReturn(change func(*cluster), deleted int, exact bool) func(*model) {
	return func(m *model) {
		m.putValue(m.clusters[0], stream, 1)
		inBoth := m.acknowledged[len(m.acknowledged)-1]
		a, b := m.fork(func(a *cluster) {
			for range 3 {
				m.putValue(a, stream, 1)
			}
		})
		change(b)
		for range deleted {
			m.putValue(b, stream, 1)
			m.expire(b, 1)
		}
		m.sleep(time.Second)
		m.insist(a, standby.Order{Verb: standby.Rejoin})
		m.settle(true)
		require(!exact || !strings.Contains(m.saved(), inBoth), "records below the fork were saved")
	}
}

// forkTable gives only the old primary two records of the table. One has displaced an older value.
func (m *model) forkTable() (a, b *cluster) {
	m.set(m.clusters[0], "displaced", []byte("old"))
	m.set(m.clusters[0], "behind it", []byte("x"))
	return m.fork(func(a *cluster) {
		m.set(a, "displaced", []byte("only here"))
		m.sleep(time.Second)
		a.clean()
		m.set(a, "last", []byte("x"))
	})
}

// rejoinExpiredTable has no receipt, and a source whose compacted log begins just after the fork.
func (m *model) rejoinExpiredTable() {
	a, b := m.forkTable()
	forgetPromotion(b)
	m.set(b, "expired", []byte("x"))
	r := b.leader(table, 0)
	_, err := r.Log().AdvanceStartOffset(r.HighWatermark())
	must(err)
	a.brokers[1].kill() // followers would save their whole logs
	a.brokers[2].kill()
	m.sleep(time.Second)
	m.insist(a, standby.Order{Verb: standby.Rejoin})
	m.sleep(10 * time.Second)
	require(strings.Contains(m.saved(), "only here"), "an acknowledged record was not saved")
	m.settle(true)
}

func (m *model) rejoinWithoutReplica() {
	a, _ := m.forkTable()
	a.brokers[2].kill()
	m.insist(a, standby.Order{Verb: standby.Rejoin})
	m.sleep(10 * time.Second)
	problems := fmt.Sprint(a.brokers[0].answer(standby.Query{Kind: standby.AskStatus}).Status.Problems)
	require(strings.Contains(problems, "Broker 3 ") && strings.Contains(problems, table+"-0"), "the status doesn't say what the rejoin waits for: %s", problems)
	a.decide(&kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: table, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1, 2}}},
	}}})
	m.await("the advice to help", func() string { return unless(!a.state().Filling) })
}

// rejoinOnFullDisks leaves the rewinds pending, until its result is called.
func (m *model) rejoinOnFullDisks(c *cluster) (free func()) {
	full := true
	for _, p := range c.brokers {
		p.disk.SetFault(func(op vfs.Op) error {
			if full && op.Kind == vfs.OpCreate && strings.Contains(op.Name, storage.DivergedSuffix) {
				return vfs.ErrNoSpace
			}
			return nil
		})
	}
	m.insist(c, standby.Order{Verb: standby.Rejoin})
	m.sleep(3 * time.Second)
	return func() {
		full = false
		for _, p := range c.brokers {
			p.set.Dirs()[0].Space().SetFull(false)
		}
	}
}

// truncateBeforeRewind lets the followers drop their last record, as after an election. Then one of
// them leads.
func (m *model) truncateBeforeRewind() {
	a, _ := m.forkTable()
	free := m.rejoinOnFullDisks(a)
	leader, _ := a.leader(table, 0).LeaderAndEpoch()
	for _, p := range a.brokers {
		r, err := p.set.Lookup(table, 0)
		must(err)
		if at, follows := r.Position(); follows {
			_, err := r.TruncateDiverging(m.now, at, replication.EpochEnd{Epoch: at.LastEpoch, End: at.Offset - 1})
			must(err)
		}
	}
	a.broker(leader).kill()
	a.start(leader)
	m.sleep(5 * time.Second)
	free()
	m.settle(true)
	require(strings.Contains(m.saved(), "only here"), "an acknowledged record was not saved")
}

// leadWithPrefix elects a replica that was emptied, and has copied another one up to the fork.
func (m *model) leadWithPrefix() {
	a, b := m.forkTable()
	fork := b.leader(table, 0).Log().EndOffset()
	free := m.rejoinOnFullDisks(a)
	leader, _ := a.leader(table, 0).LeaderAndEpoch()
	for _, p := range a.brokers {
		r, err := p.set.Lookup(table, 0)
		if must(err); p.id != leader {
			at, _ := r.Position()
			must(r.TakeLeaderRange(m.now, at, 0, fork))
		}
	}
	a.broker(leader).kill()
	free()
	m.settle(true)
}

// A reassignment would end soon after the truncation, and hide the saved records.
func (m *model) rejoinWhileMoving() {
	a, _ := m.forkTable()
	r := schema.NewPartitionChangeRecord()
	r.TopicID, r.PartitionID, r.RemovingReplicas = a.image.Topic(table).ID, 0, []int32{1}
	a.write(controller.Record{Message: r})
	m.sleep(time.Second)
	require(strings.Contains(m.order(a, standby.Order{Verb: standby.Rejoin}), "reassign"), "rejoin ignores a reassignment")
}
