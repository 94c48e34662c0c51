package sim

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/standby"
)

// TestStandbyDamage adds damage, full disks, empty disks and racks to a switch and a promotion.
func TestStandbyDamage(t *testing.T) {
	sweep(t, 4, onPairWith(diskFaults, (*pairing).roundsWithDamage),
		"segments rotted", "files lost", "disks wiped", "directories resumed after refusals", "two racks required", repairedNote)
}

func (m *pairing) roundsWithDamage() {
	for _, f := range []func(*side, *raftNode){(*side).rot, (*side).loseSegment, (*side).fill, m.replaceDisk} {
		if !m.oneIn(4) {
			m.diskFaults = append(m.diskFaults, f)
		}
	}
	for _, s := range m.sides {
		s.racked = m.oneIn(2)
	}
	m.restoreRacks()
	m.playRounds((*pairing).missTombstone, (*pairing).promote, (*pairing).switchOver, (*pairing).takeBack)
}

// strikeDisks begins some of the run's faults of disks.
func (m *pairing) strikeDisks() {
	for _, f := range m.diskFaults {
		s := m.sides[m.rand.IntN(2)]
		if n := s.anyBroker(); n.serves() && m.oneIn(2) && m.strikes("disk") {
			f(s, n)
		}
	}
}

// spares reports whether a broker may lose committed records. The first one of each cluster keeps
// a copy, which this call makes durable.
func (s *side) spares(n *raftNode) bool {
	if n == s.brokers[0] || !s.inSync() {
		return false
	}
	s.brokers[0].syncLogs()
	return true
}

// victim returns one of the newest segments, because the other cluster may lack those.
func (s *side) victim(n *raftNode) (_ file, ok bool) {
	var newest []file
	if s.spares(n) {
		for _, r := range n.broker.all() {
			all := n.committedSegments(r)
			newest = append(newest, all[max(len(all)-2, 0):]...)
		}
	}
	return s.pickSegment(n, newest)
}

func (s *side) rot(n *raftNode) {
	if segment, ok := s.victim(n); ok {
		count := len(segment.intact())
		s.rotBatch(n, segment, count-1-s.rand.IntN(1+s.rand.IntN(count)))
	}
}

func (s *side) loseSegment(n *raftNode) {
	if segment, ok := s.victim(n); ok {
		s.lose(n, segment)
		s.boot(n)
	}
}

// replaceDisk starts a broker with an empty disk. The operator has copied the saved records.
func (m *pairing) replaceDisk(s *side, n *raftNode) {
	if s.spares(n) {
		m.copiedAway = m.saved()
		s.wipe(n)
	}
}

// allowCopies follows the manual if the only replica in a rack must copy its partition again.
func (m *pairing) allowCopies() {
	waits := func(f repair.Finding) bool { return strings.Contains(f.Why, repair.CopyAgain) }
	for _, s := range m.sides {
		for _, n := range s.brokers {
			if n.serves() && slices.ContainsFunc(n.broker.all(), func(r *replica.Replica) bool { return slices.ContainsFunc(r.Findings(), waits) }) {
				s.requireRacks(1)
			}
		}
	}
}

// restoreRacks undoes allowCopies.
func (m *pairing) restoreRacks() {
	for _, s := range m.sides {
		if s.racked {
			s.requireRacks(2)
		}
	}
}

// records returns the batches of a log of the stream. It may be damaged, so it takes those with its
// offsets and epochs from all disks of the cluster.
func (s *side) records(l *storage.Log) string {
	var all []byte
	for _, p := range s.brokers {
		for _, segment := range p.segmentsOf(l) {
			for _, b := range segment.intact() {
				if epoch, _ := l.EpochAt(b.LastOffset()); epoch == b.PartitionLeaderEpoch() && b.LastOffset() >= l.LogStartOffset() && b.LastOffset() < l.EndOffset() {
					all = append(all, b...)
				}
			}
		}
	}
	return string(all)
}

// rotValue damages a value in a partition of the stream, and its key.
func (n *raftNode) rotValue(id int32, value string) {
	n.syncLogs()
	for _, s := range n.segmentsOf(n.logIn(stream, id)) {
		if key := bytes.Index(s.data, []byte(value)); key >= 0 {
			n.noteHarm(s, batchRotted)
			must(n.disk.FlipBit(s.name, 8*int64(key)))
			must(n.disk.FlipBit(s.name, 8*int64(bytes.LastIndex(s.data, []byte(value)))))
		}
	}
}

// forkStream leaves a value that only the old primary has.
func (m *pairing) forkStream() (a *side, value string) {
	a, _ = m.fork(func(a *side) {
		m.putValue(a, stream, 1)
		m.putValue(a, stream, 1)
	})
	return a, m.acknowledged[len(m.acknowledged)-2]
}

// rejoinWithDamagedTail rewinds while the only good copies of a record are on stopped followers.
// They won't save it, because their logs end below the new primary's start.
func (m *pairing) rejoinWithDamagedTail() {
	a, value := m.forkStream()
	leader, _ := a.leaderOf(stream, 1).LeaderAndEpoch()
	for _, p := range a.brokers {
		if p.id != leader {
			a.halt(p)
		}
	}
	a.c.node(leader).rotValue(1, value)
	for range 5 {
		m.putValue(m.sides[1], stream, 1)
	}
	m.expire(m.sides[1], 1)
	a.insist(standby.Order{Verb: standby.Rejoin})
	m.sleep(10 * time.Second)
	m.settle(true)
}

// rejoinWithLostRecord must not wait for a repair that no replica can help with.
func (m *pairing) rejoinWithLostRecord() {
	a, value := m.forkStream()
	for _, p := range a.brokers {
		p.rotValue(1, value)
	}
	m.acknowledged = slices.DeleteFunc(m.acknowledged, func(v string) bool { return v == value })
	a.insist(standby.Order{Verb: standby.Rejoin})
	m.settle(true)
}

// promoteDamaged promotes a leader from which damage hides an open transaction. With writes, a
// record follows the repair at once.
func promoteDamaged(writes bool) func(*pairing) {
	return func(m *pairing) {
		a, b := m.roles()
		m.quiet = true
		m.sleep(3 * time.Second)
		end := m.transact()
		m.putValue(a, stream, 0)
		value := m.acknowledged[len(m.acknowledged)-1]
		m.putValue(a, stream, 0)
		m.await("equal clusters", m.difference)
		m.cut, m.split = true, true
		last := b.brokers[2]
		last.rotValue(0, value)
		for _, p := range b.brokers {
			b.halt(p)
		}
		b.boot(last)
		b.insist(standby.Order{Verb: standby.Promote, Force: true})
		m.until("the promotion", func() bool { return b.serving() == 1 })
		leader, r := b.brokers[2], b.leaderOf(stream, 0)
		require(r.Log().Health().AwaitsRepair(), "the damage hides nothing")
		b.boot(b.brokers[0])
		for i := 0; r.Log().Health().AwaitsRepair(); i++ {
			require(i < 60_000, "broker %d is never repaired", leader.id)
			m.sleep(time.Millisecond)
		}
		if writes {
			next := r.Log().EndOffset()
			m.putValue(b, stream, 0)
			require(batchesOf(r.Log(), next)[0].Control(), "a write has overtaken the abort of an inherited transaction")
		}
		m.sleep(b.c.data.cfg.Timeouts.Lag / 2) // the leader ticks
		end(false)
	}
}

// giveUpOldest removes the first segment from all replicas of the primary. The standby then has
// the only copy.
func (m *pairing) giveUpOldest() {
	a, b := m.roles()
	m.putValue(a, stream, 0)
	m.pause()
	a.seal(stream)
	m.putValue(a, stream, 0)
	m.pause()
	before := contentOf(b.leaderOf(stream, 0).Log(), 0)
	a.loseOldest(stream)
	m.await("the primary to give up", a.damage)
	m.putValue(a, stream, 0)
	m.sleep(5 * time.Second)
	after := contentOf(b.leaderOf(stream, 0).Log(), 0)
	require(len(after) > len(before) && strings.HasPrefix(after, before), "the standby has deleted records that its source has lost, or has stopped")
}
