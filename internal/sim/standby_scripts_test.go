package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
)

// standbyScripts reach what random rounds rarely do.
var standbyScripts = map[string]simulation{
	"thaw":              onPair((*pairing).loseStandbyInSwitch),
	"frozen-reports":    onPair((*pairing).missFreeze),
	"committed":         onPair((*pairing).switchWithSlowFollowers),
	"last-metadata":     onPair((*pairing).switchDuringChanges),
	"current":           onPair((*pairing).askOutdatedBroker),
	"known-fork":        onPair(lateReturn(func(*side) {}, 5, true)),
	"fork-in-log":       onPair(lateReturn(forgetForks, 0, true)),
	"deleted-fork":      onPair(lateReturn(forgetForks, 1, false)),
	"deleted-to-end":    onPair(lateReturn(forgetForks, 3, false)),
	"deleted-beyond":    onPair(lateReturn(forgetForks, 5, false)),
	"no-receipt":        onPair(lateReturn(forgetPromotion, 1, false)),
	"no-receipt-to-end": onPair(lateReturn(forgetPromotion, 3, false)),
	"no-receipt-beyond": onPair(lateReturn(forgetPromotion, 5, false)),
	"no-receipt-table":  onPair((*pairing).rejoinExpiredTable),
	"absent-replica":    onPair((*pairing).rejoinWithoutReplica),
	"save":              onPair((*pairing).rewindOnFullDisks),
	"early-discard":     onPair((*pairing).truncateBeforeRewind),
	"thinned-prefix":    onPair((*pairing).leadWithPrefix),
	"reassigning":       onPair((*pairing).rejoinWhileMoving),
	"late-replica":      onPair((*pairing).createOnFullDisks),
	"stale-problem":     onPair((*pairing).returnWithoutTopic),
	"damaged-tail":      onPairWith(diskFaults, (*pairing).rejoinWithDamagedTail),
	"lost-tail":         onPairWith(diskFaults, (*pairing).rejoinWithLostRecord),
	"late-abort":        onPairWith(diskFaults, promoteDamaged(false)),
	"abort-first":       onPairWith(diskFaults, promoteDamaged(true)),
	"hole":              onPairWith(diskFaults, (*pairing).loseOldestOfCopy),
	"hole-in-only-copy": onPairWith(diskFaults, (*pairing).loseOnlyCopy),
	"hole-in-table":     onPairWith(diskFaults, (*pairing).loseCompactedCopy),
	"old-gap":           onPairWith(diskFaults, (*pairing).returnWithGap),
	"skipped-gap":       onPairWith(diskFaults, (*pairing).returnWithSkippedRecord),
	"other-source":      onPair((*pairing).changeSourceOfFirstCopy),
	"old-other-source":  fromOldSource((*pairing).changeSourceOfFirstCopy),
	"missed-abort":      onPair(missMarker(record.Abort, record.Commit)),
	"missed-commit":     onPair(missMarker(record.Commit, record.Abort)),
	"former-retention":  onPair((*pairing).missTombstoneUnseen),
	"copy-once":         onPair((*pairing).copyOnce),
	"cleaned-source":    onPair((*pairing).copyCleanedTable),
	"both-leaders":      onPair((*pairing).changeBothLeaders),
	"busy-cleaner":      onPair((*pairing).outrunCleaner),
	"own-follower":      onPair((*pairing).missTombstoneInStandby),
	"promoted-refill":   onPair((*pairing).promoteDuringNewCopy),
	"restarted-source":  onPair((*pairing).restartSourceDuringNewCopy),
	"old-tombstone":     fromOldSource((*pairing).missTombstoneWithOldSource),
	"slow-copy":         fromOldSource((*pairing).dawdle),
	"brief-lag":         fromOldSource((*pairing).lagBriefly),
	"former-table":      onPair((*pairing).missTombstoneOfFormerTable),
	"former-policy":     onPair((*pairing).rejoinFormerTable),
	"short-log":         onPairWith(diskFaults, failPowerInHandover(false)),
	"short-source":      onPairWith(diskFaults, failPowerInHandover(true)),
	"await-kept":        onPair(awaitKeptCopy(false)),
	"purge-kept":        onPair(awaitKeptCopy(true)),
	"restored-epoch":    onPair(reviveOnlyCopy(false)),
	"revived-for-good":  onPair(reviveOnlyCopy(true)),
	"revived-open":      onPair((*pairing).reviveOpenTransaction),
	"kept-deletion":     onPair((*pairing).switchWithHeldDeletion),
	"kept-at-rejoin":    onCutPair((*cutScript).restoreAfterRejoin),
	"stored-deletions":  onCutPair((*cutScript).forgetDeletions),
	"degraded":          onPair((*pairing).leaveDegraded),
	"given-up-start":    onPairWith(diskFaults, (*pairing).giveUpOldest),
}

func TestStandbyScripts(t *testing.T) { sweepScripts(t, 1, standbyScripts) }

func (m *pairing) switchWithSlowFollowers() {
	a, b := m.roles()
	for _, n := range b.brokers {
		n.fetchNothingUntil(m.Now.Add(8 * time.Second))
	}
	m.putValue(a, stream, 1)
	b.takeOver()
}

// switchDuringChanges changes a config up to the moment of the freeze.
func (m *pairing) switchDuringChanges() {
	a, b := m.roles()
	m.quiet = true
	m.begin(b.takeOver)
	m.until("the order", func() bool { return b.state.SwitchAttempt != 0 })
	for ms := 1000; a.state.Role == pair.Primary; ms++ {
		a.decide(topicConfigRequest(stream, "retention.ms", fmt.Sprint(ms)))
	}
	m.settle(false)
}

// askOutdatedBroker starts the old primary while it reaches only a broker that has missed the
// promotion.
func (m *pairing) askOutdatedBroker() {
	a, b := m.roles()
	m.split = true
	a.halt(a.brokers...)
	b.leaveBehind(b.brokers[0])
	b.insist(standby.Order{Verb: standby.Promote, Force: true})
	m.until("the promotion", func() bool { return b.state.Role == pair.Primary })
	m.fence(a, b)
}

// fork promotes the standby after alone has changed the primary, and leaves that fenced.
func (m *pairing) fork(alone func(*side)) (a, b *side) {
	a, b = m.roles()
	m.settle(false)
	m.quiet = true
	m.sleep(3 * time.Second)
	m.cut, m.split = true, true
	m.sleep(time.Second)
	alone(a)
	b.insist(standby.Order{Verb: standby.Promote, Force: true})
	m.until("the promotion", func() bool { return b.serving() == 3 })
	m.fence(a, b)
	m.sleep(time.Second)
	return a, b
}

// forgetForks writes the receipt of a promotion during which no partition had a leader.
func forgetForks(s *side) {
	forks := pair.Receipt.Read(s.image())
	for i := range forks {
		forks[i].EndOffset, forks[i].LastEpoch = pair.UnknownEnd, s.state.FirstLeaderEpoch-1
	}
	for _, r := range s.state.Write(s.image(), map[pair.List][]pair.Fork{pair.Receipt: forks}) {
		s.write(r)
	}
}

// forgetPromotion makes the term look like one that has begun with a switch.
func forgetPromotion(s *side) {
	state := s.state
	state.Promotion.Term = 0
	s.write(state.Record())
}

// lateReturn rejoins with three records beyond the fork, after the new primary has deleted some of
// its own. exact means that nothing below the fork may be saved.
func lateReturn(change func(*side), deleted int, exact bool) func(*pairing) {
	return func(m *pairing) {
		m.putValue(m.sides[0], stream, 1)
		inBoth := m.acknowledged[len(m.acknowledged)-1]
		a, b := m.fork(func(a *side) {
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
		a.insist(standby.Order{Verb: standby.Rejoin})
		m.settle(true)
		require(!exact || !strings.Contains(m.saved(), inBoth), "records below the fork were saved")
	}
}

// forkTable gives only the old primary two records of the table. One has displaced an older value.
func (m *pairing) forkTable() (a, b *side) {
	m.set(m.sides[0], "displaced", []byte("old"))
	m.set(m.sides[0], "behind it", []byte("x"))
	return m.fork(func(a *side) {
		m.set(a, "displaced", []byte("only here"))
		m.sleep(time.Second)
		a.clean()
		m.set(a, "last", []byte("x"))
	})
}

// rejoinExpiredTable has no receipt, and a source whose compacted log begins just after the fork.
func (m *pairing) rejoinExpiredTable() {
	a, b := m.forkTable()
	forgetPromotion(b)
	m.set(b, "expired", []byte("x"))
	r := b.leaderOf(table, 0)
	_, err := r.Log().AdvanceStartOffset(r.HighWatermark())
	must(err)
	a.kill(a.brokers[1]) // followers would save their whole logs
	a.kill(a.brokers[2])
	m.sleep(time.Second)
	a.insist(standby.Order{Verb: standby.Rejoin})
	m.sleep(10 * time.Second)
	require(strings.Contains(m.saved(), "only here"), "an acknowledged record was not saved")
	m.settle(true)
}

func (m *pairing) rejoinWithoutReplica() {
	a, _ := m.forkTable()
	a.kill(a.brokers[2])
	a.insist(standby.Order{Verb: standby.Rejoin})
	m.sleep(10 * time.Second)
	problems := a.problems()
	require(strings.Contains(problems, "Broker 6 ") && strings.Contains(problems, table+"-0"), "the status doesn't say what the rejoin waits for: %s", problems)
	a.decide(assignRequest(table, 0, 4, 5))
	m.until("the advice to help", func() bool { return !a.state.CopyIncomplete })
}

// rejoinOnFullDisks leaves the rewinds pending, until its result is called.
func (m *pairing) rejoinOnFullDisks(s *side) (free func()) {
	free = s.refuseTails(false)
	s.insist(standby.Order{Verb: standby.Rejoin})
	m.sleep(3 * time.Second)
	return free
}

// rewindOnFullDisks looks at the leader itself. The files that its followers save later would hide
// that it has dropped records.
func (m *pairing) rewindOnFullDisks() {
	a, _ := m.forkTable()
	free := m.rejoinOnFullDisks(a)
	require(strings.Contains(contentOf(a.leaderOf(table, 0).Log(), 0), "only here"), "a leader has dropped a record that it couldn't save")
	free()
	m.settle(true)
}

// truncateUnsaved truncates a follower on a disk that refuses tails, and leaves no file. Releases
// up to 0.6.0 do that.
func (n *raftNode) truncateUnsaved(r *replica.Replica, truncate func() error) {
	n.disk.SetFault(nil)
	must(truncate())
	must(storage.SavedTails(r.Log(), func(name string, _, _ kafka.Offset) { must(n.disk.Remove(name)) }))
	must(n.disk.SyncDir(r.Log().Path()))
	n.refuseTails()
}

// truncateBeforeRewind lets the followers drop their last record, as after an election. Then the
// leader loses its disk, and one of them leads.
func (m *pairing) truncateBeforeRewind() {
	a, _ := m.forkTable()
	free := m.rejoinOnFullDisks(a)
	leader, _ := a.leaderOf(table, 0).LeaderAndEpoch()
	for _, p := range a.brokers {
		r := p.replicaOf(table, 0)
		if at, follows := r.Position(); follows {
			p.truncateUnsaved(r, func() error {
				_, err := r.TruncateDiverging(m.Now, at, replication.EpochEnd{Epoch: at.LastEpoch, End: at.Offset - 1})
				return err
			})
		}
	}
	a.wipe(a.c.node(leader))
	m.sleep(5 * time.Second)
	free()
	m.settle(true)
	require(strings.Contains(m.saved(), "only here"), "an acknowledged record was not saved")
}

// leadWithPrefix elects a replica that was emptied, and has copied another one up to the fork.
func (m *pairing) leadWithPrefix() {
	a, b := m.forkTable()
	fork := b.leaderOf(table, 0).Log().EndOffset()
	free := m.rejoinOnFullDisks(a)
	leader, _ := a.leaderOf(table, 0).LeaderAndEpoch()
	for _, p := range a.brokers {
		r, err := p.broker.replicas.Lookup(table, 0)
		must(err)
		if p.id != leader {
			at, _ := r.Position()
			p.truncateUnsaved(r, func() error { return r.TakeLeaderRange(m.Now, at, 0, fork) })
		}
	}
	a.kill(a.c.node(leader))
	free()
	m.settle(true)
}

// A reassignment would end soon after the truncation, and hide the saved records.
func (m *pairing) rejoinWhileMoving() {
	a, _ := m.forkTable()
	r := schema.NewPartitionChangeRecord()
	r.TopicID, r.PartitionID, r.RemovingReplicas = a.image().Topic(table).ID, 0, []int32{4}
	r.AddingReplicas = r.RemovingReplicas // as Kafka may leave them; otherwise the controller ends it
	a.write(r)
	m.sleep(time.Second)
	require(strings.Contains(a.order(standby.Order{Verb: standby.Rejoin}), "reassign"), "rejoin ignores a reassignment")
}

// createOnFullDisks gives the standby new replicas while no metadata changes.
func (m *pairing) createOnFullDisks() {
	a, b := m.roles()
	m.quiet = true
	for _, p := range b.brokers {
		p.leave(16 << 10)
		p.broker.dir().Space().SetFull(true)
	}
	a.createTopic("late", 1)
	m.putValue(a, "late", 0)
	m.sleep(10 * time.Second)
	require(b.image().Topic("late") != nil && b.leaderOf("late", 0) == nil, "the full disks have refused nothing")
	for _, p := range b.brokers {
		p.disk.SetCapacity(0)
		p.broker.dir().Space().SetFull(false)
		p.broker.replicas.SpaceFreed(m.Now)
	}
	m.await("equal clusters", m.difference)
}

// returnWithoutTopic lets the source return from an outage with recovered metadata.
func (m *pairing) returnWithoutTopic() {
	a, b := m.roles()
	m.quiet, m.cut = true, true
	problems := func() string {
		m.sleep(5 * time.Second)
		return b.problems()
	}
	for _, p := range b.brokers { // the fetches fail before Watch notices the outage
		for _, source := range p.agent().Sources() {
			p.broker.begin(func() { p.agent().NewCopier(source.ID, p.agent().fetch).Step() })
		}
	}
	require(strings.Contains(problems(), table+"-0"), "the outage went unnoticed")
	a.configure("", holdKey, true)
	a.write(&schema.RemoveTopicRecord{TopicID: a.image().Topic(table).ID})
	m.sleep(time.Second)
	m.cut = false
	got := problems()
	require(strings.Contains(got, "lacks these topics") && !strings.Contains(got, "leader"), "wrong problems: %s", got)
}
