package sim

// These scripts take records away from all replicas of one cluster, while the other has them.

import (
	"strings"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/standby"
)

// pause waits until both clusters have the same records, and no client writes.
func (m *pairing) pause() {
	m.quiet = true
	m.sleep(3 * time.Second)
	m.await("equal clusters", m.difference)
}

// seal begins a new segment on all replicas of a topic's first partition.
func (s *side) seal(topic string) {
	for _, n := range s.brokers {
		_, err := n.logIn(topic, 0).Seal(s.Now)
		must(err)
	}
}

// loseOldest restarts all brokers without the first segment of that partition.
func (s *side) loseOldest(topic string) {
	for _, n := range s.brokers {
		if n.logIn(topic, 0) == nil {
			continue
		}
		n.syncLogs()
		oldest := n.segmentsOf(n.logIn(topic, 0))[0]
		s.halt(n)
		n.noteHarm(oldest, fileLost)
		must(n.disk.Remove(oldest.name))
	}
	s.boot(s.brokers...)
}

// loseOldestOfCopy damages the standby while it can't reach the primary.
func (m *pairing) loseOldestOfCopy() {
	a, b := m.roles()
	m.putValue(a, stream, 0)
	m.pause()
	b.seal(stream)
	m.putValue(a, stream, 0)
	m.pause()
	m.cut = true
	b.loseOldest(stream)
	m.sleep(40 * time.Second)
	require(strings.Contains(b.problems(), "missing in this cluster: "+stream+"-0"), "the status hides the damage: %s", b.problems())
	require(strings.Contains(b.order(standby.Order{Verb: standby.Promote}), "damaged or missing"), "promote ignores the damage")
	m.cut = false
	b.takeOver()
	m.settle(false)
}

// loseOnlyCopy does the same to a partition that has one replica on the standby.
func (m *pairing) loseOnlyCopy() {
	a, b := m.roles()
	m.putValue(a, stream, 0)
	m.pause()
	b.seal(stream)
	m.putValue(a, stream, 0)
	m.pause()
	b.decide(assignRequest(stream, 0, 14))
	m.sleep(3 * time.Second)
	b.loseOldest(stream)
	b.decide(assignRequest(stream, 0, 14, 15, 16))
	m.settle(false)
}

// loseCompactedCopy loses batches that the primary has compacted, so that no patch has proof.
func (m *pairing) loseCompactedCopy() {
	a, b := m.roles()
	m.set(a, "replaced", []byte("old"))
	m.set(a, "replaced", []byte("new"))
	m.pause()
	b.seal(table)
	m.set(a, "later", []byte("x"))
	m.pause()
	a.clean()
	b.loseOldest(table)
	m.settle(false)
}

// failPowerInHandover stops both clusters just after the handover. The standby returns without its
// last record, or the former primary does.
func failPowerInHandover(ofSource bool) func(*pairing) {
	return func(m *pairing) {
		a, b := m.roles()
		loser := b
		if ofSource {
			loser = a
		}
		m.putValue(a, stream, 0)
		m.pause()
		loser.seal(stream)
		m.putValue(a, stream, 0)
		m.pause()
		b.insist(standby.Order{Verb: standby.Switch})
		for a.state.Role != pair.Standby {
			require(b.state.SwitchAttempt != 0, "the switch was given up")
			m.sleep(time.Millisecond)
		}
		m.cut = true
		var newest []string
		for _, n := range loser.brokers {
			segments := n.segmentsOf(n.logIn(stream, 0))
			newest = append(newest, segments[len(segments)-1].name)
			n.noteHarm(segments[len(segments)-1], fileLost)
		}
		a.halt(a.brokers...)
		b.halt(b.brokers...)
		for i, n := range loser.brokers {
			must(truncateFile(n.disk, newest[i], 0))
		}
		a.boot(a.brokers...)
		b.boot(b.brokers...)
		m.until("both leaders", func() bool { return a.leaderOf(stream, 0) != nil && b.leaderOf(stream, 0) != nil })
		m.cut, b.headless = false, ofSource // the copiers then run before the next step
		for _, n := range b.brokers {
			n.copyNothingUntil(m.Now.Add(5 * time.Second))
		}
		m.sleep(10 * time.Second)
		m.settle(false)
	}
}

// leaveDegraded switches while the primary can't commit its last record.
func (m *pairing) leaveDegraded() {
	a, b := m.roles()
	a.configure(stream, "min.insync.replicas", 2)
	m.pause()
	leader, r := a.c.node(a.c.stateOf(stream, 0).Leader), a.leaderOf(stream, 0)
	for _, n := range a.brokers {
		n.holdFetches(stream, n != leader)
	}
	m.sleep(time.Second)
	value := []byte(m.newValue())
	_, _ = m.send(leader, r, batchOf(recordtest.Plain(), m.Now, value, value), record.Client)
	for _, n := range a.brokers {
		n.holdFetches(stream, false)
		if n != leader {
			a.halt(n)
		}
	}
	m.until("the ISR to shrink", func() bool { return len(a.c.stateOf(stream, 0).ISR) == 1 })
	m.sleep(time.Second)
	require(r.HighWatermark() < r.Log().EndOffset(), "the record is committed")
	m.acknowledged = append(m.acknowledged, string(value)) // as by an earlier leader
	b.takeOver()
	m.settle(false)
}

// changeSourceOfFirstCopy copies a key from a replica that was never compacted. The copy goes on
// from one that has removed the key and its tombstone.
func (m *pairing) changeSourceOfFirstCopy() {
	a, _ := m.roles()
	m.calm()
	m.pause()
	m.cut = true
	require(a.delete(a.image().Topic(table).ID) == 0 && a.createTopic(table, 1), "no new table")
	a.configure(table, policyKey, "compact")
	m.set(a, "doomed", []byte("x"))
	for _, key := range []string{"a", "b", "c", "d", "e", "f"} { // more than one fetch takes
		m.set(a, key, make([]byte, 3000))
	}
	leader := a.c.node(a.c.stateOf(table, 0).Leader)
	m.set(a, "doomed", nil)
	for range 2 {
		m.set(a, "other", []byte("x"))
		m.sleep(deleteRetention + time.Second)
		a.cleanExcept(leader)
	}
	a.configure(table, "delete.retention.ms", 3600000)
	m.beginTable()
	a.halt(leader)
	m.sleep(20 * time.Second)
	m.settle(false)
}

// missTombstoneOfFormerTable lets the source remove a tombstone that the standby has never seen.
// The topic is no longer compacted when the copy reaches that gap.
func (m *pairing) missTombstoneOfFormerTable() {
	a, b := m.roles()
	m.calm()
	m.set(a, "doomed", []byte("x"))
	a.configure(table, policyKey, "delete")
	m.settle(false)
	require(!b.leaderOf(table, 0).Log().Config().Compact, "the copy is still compacted")
	m.cut = true
	a.configure(table, policyKey, "compact")
	m.erase(a, "doomed")
	a.configure(table, policyKey, "delete")
	m.settle(false)
}

// rejoinFormerTable lets only the old primary compact a topic, for a while after the fork.
func (m *pairing) rejoinFormerTable() {
	m.sides[0].configure(table, policyKey, "delete")
	for _, value := range []string{"old", "new"} {
		m.set(m.sides[0], "displaced", []byte(value))
	}
	a, b := m.fork(func(a *side) {
		a.configure(table, policyKey, "compact")
		m.sleep(time.Second)
		a.clean()
		a.decide(topicConfigRequest(table, policyKey, "delete"))
	})
	a.insist(standby.Order{Verb: standby.Rejoin})
	m.settle(true)
	got, want := a.leaderOf(table, 0).Log().Size(), b.leaderOf(table, 0).Log().Size()
	require(got == want, "the copy has %d bytes, and its source %d", got, want)
}

// returnWithGap makes a primary give a segment up, and then become the standby.
func (m *pairing) returnWithGap() {
	m.giveUpOldest()
	_, b := m.roles()
	b.takeOver()
	m.settle(false)
}

// returnWithSkippedRecord does the same with a batch in the middle of a segment.
func (m *pairing) returnWithSkippedRecord() {
	a, b := m.roles()
	m.calm()
	m.pause()
	a.seal(stream)
	offset := a.leaderOf(stream, 0).Log().EndOffset() + 1
	for range 3 {
		m.putValue(a, stream, 0)
	}
	m.pause()
	for _, n := range a.brokers {
		n.rotValue(0, m.acknowledged[len(m.acknowledged)-2])
		n.logIn(stream, 0).Health().Suspect(offset)
	}
	skip := repair.Skip{Topic: stream, First: offset, Last: offset}
	m.await("the primary to skip the record", func() string {
		for _, n := range a.brokers {
			_, _ = a.requestOnce(n.visitor(), calls.SkipLost.Request(skip), time.Second) // refused until it is lost
		}
		return a.damage()
	})
	b.takeOver()
	m.settle(false)
}
