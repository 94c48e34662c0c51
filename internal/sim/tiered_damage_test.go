package sim

import (
	"testing"
	"time"
)

// TestTieredDamage adds damage, full disks and racks to the faults of TestTiered.
func TestTieredDamage(t *testing.T) {
	sweep(t, 10, playTiered(diskFaults, (*tiering).stormWithDamage), "segments rotted", "files lost", repairedNote, "repairs from the store",
		"directories resumed after refusals", earlyDeletion, "two racks required", "skipped records that are in remote storage")
}

func (m *tiering) stormWithDamage() {
	var more []func(*raftNode)
	if !m.oneIn(4) {
		m.unclean = false // the first broker keeps a good copy
		more = append(more, m.rot, m.rot, m.loseSegment, m.loseSegment)
	}
	if m.oneIn(2) {
		more = append(more, m.fill)
	}
	if m.oneIn(2) {
		more = append(more, func(*raftNode) { m.requireRacks(1 + m.rand.IntN(2)) })
	}
	m.storm(more...)
	m.requireRacks(1)
	m.heal()
	if m.Seed%4 == 1 {
		m.damageAllCopies()
	}
}

// victim returns a segment that the partition can spare.
func (m *tiering) victim(n *raftNode) (_ file, ok bool) {
	if !m.spares(n) || n.failing || n.tiered() == nil || n.tiered().Log().Err() != nil {
		return file{}, false
	}
	return m.pickSegment(n, n.committedSegments(n.tiered()))
}

func (m *tiering) rot(n *raftNode) {
	if s, ok := m.victim(n); ok {
		m.rotBatch(n, s, m.rand.IntN(len(s.intact())))
	}
}

func (m *tiering) loseSegment(n *raftNode) {
	if s, ok := m.victim(n); ok {
		n.guard(n.broker.close)
		m.lose(n, s)
	}
}

// damageAllCopies leaves the only good copy of a batch in the store.
func (m *tiering) damageAllCopies() {
	m.set("local.retention.bytes", -1)
	m.sleep(time.Second)
	first := m.leader().tiered().Log().EndOffset()
	log := m.producePlain(12)
	m.until("the upload", func() bool { return log.Tier().Uploaded() > first && log.HighWatermark() == log.EndOffset() })
	oldest := func(n *raftNode) file { return n.segmentsOf(n.tiered().Log())[0] }
	for _, n := range m.brokers {
		n.syncLogs()
		m.rotBatch(n, oldest(n), 0)
	}
	m.await("the repair from the store", m.damage)
	for _, n := range m.brokers {
		require(m.known(oldest(n).intact()[0]).BaseOffset() == first, "T5: n%d has given up offset %d", n.id, first)
	}
	m.c.Stats["repairs from the store"]++
}
