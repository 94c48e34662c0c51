package sim

// This file checks D29: records stay deleted once DeleteRecords has succeeded.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
)

// erasure is a partition's last DeleteRecords that has succeeded.
type erasure struct {
	below kafka.Offset
	// bound has the brokers that must not lead with those records: the ISR at that time, and those
	// that have joined it since. One that loses its disk or its replica leaves the list.
	bound []kafka.BrokerID
}

// erased notes a success. before is the partition at the time of the request. A leader that has
// been replaced meanwhile may not know the ISR.
func (k *partitionCheck) erased(id int32, below kafka.Offset, by kafka.BrokerID, before metadata.Partition) {
	now, _ := k.partition(id)
	if e := k.erasures[id]; now.Leader != by || now.LeaderEpoch != before.LeaderEpoch || (e != nil && e.below > below) {
		return
	}
	restarted := func(m kafka.BrokerID) bool { return k.crashed[m].lossy || !k.c.node(m).up }
	k.erasures[id] = &erasure{below, slices.DeleteFunc(slices.Clone(now.ISR), restarted)}
}

// followErasure is called for each change of a partition.
func (k *partitionCheck) followErasure(id int32, was, now *metadata.Partition) {
	e := k.erasures[id]
	if e == nil {
		return
	}
	e.bound = slices.DeleteFunc(e.bound, func(m kafka.BrokerID) bool { return !now.HasReplica(m) })
	if now.Leader != kafka.NoBroker && !slices.Contains(e.bound, now.Leader) {
		k.c.Stats["leaders that have missed a deletion"]++
		delete(k.erasures, id)
		return
	}
	for _, m := range now.ISR {
		if !was.InISR(m) && !slices.Contains(e.bound, m) && !k.crashed[m].lossy {
			e.bound = append(e.bound, m)
		}
	}
}

// forgetErasures is called when a broker loses its files.
func (k *partitionCheck) forgetErasures(b kafka.BrokerID) {
	for _, e := range k.erasures { // in any order
		e.bound = slices.DeleteFunc(e.bound, func(m kafka.BrokerID) bool { return m == b })
	}
}

// checkErasure checks a replica of the ISR, or one that has just been opened. Each may be elected.
func (k *partitionCheck) checkErasure(b *broker, r *replica.Replica, p *progress, opened bool) {
	id, log := r.Partition().Partition, r.Log()
	// A crash may come at any time, so only a start counts that was stored, or read from the disk.
	if opened {
		p.storedStart = log.LogStartOffset()
	}
	p.storedStart = min(max(p.storedStart, log.StoredStartOffset()), log.LogStartOffset())
	e := k.erasures[id]
	if e == nil || !slices.Contains(e.bound, b.n.id) {
		return
	}
	state, _ := k.partition(id)
	start, end := p.storedStart, log.EndOffset()
	hasRecords, leads := start < end && (opened || state.InISR(b.n.id)), state.Leader == b.n.id
	if start < e.below && (hasRecords || leads) {
		k.c.w.Fail("D29", "after a crash, node %d has offsets %d to %d of %v, although those below %d were deleted", b.n.id, start, end, r.Partition(), e.below)
	}
}
