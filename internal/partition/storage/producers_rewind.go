package storage

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// tailWriters are the producers of the batches that a truncation removes.
type tailWriters map[kafka.ProducerID]tailWriter

// tailWriter describes the batches of one producer that a truncation removes.
type tailWriter struct {
	marker bool                // one of them is a transaction marker
	begins kafka.ProducerEpoch // the first of them begins this epoch's sequence; otherwise -1
}

// add takes the header of the next batch that is removed.
func (writers tailWriters) add(b record.Batch) {
	if !b.HasProducerID() {
		return
	}
	w, seen := writers[b.ProducerID()]
	if !seen {
		w.begins = kafka.NoProducerEpoch
		if !b.Control() && b.BaseSequence() == 0 {
			w.begins = b.ProducerEpoch()
		}
	}
	w.marker = w.marker || b.Control()
	writers[b.ProducerID()] = w
}

// rewind sets each of the writers back to its state at end. Each call of replay returns the state
// that a longer part of the log's end yields, and whether it may be called again. After false, the
// state is unusable and must be loaded again.
func (ps *producers) rewind(writers tailWriters, end kafka.Offset, replay func() (recent *producers, more bool, err error)) (bool, error) {
	if writers == nil {
		return false, nil
	}
	var left []*producer
	for id := range writers {
		p := ps.byID[id]
		if p == nil {
			return false, nil // it has expired
		}
		if p.since >= end {
			delete(ps.byID, id)
		} else {
			left = append(left, p)
		}
	}
	for len(left) > 0 {
		recent, more, err := replay()
		if err != nil {
			return false, err
		}
		left = slices.DeleteFunc(left, func(p *producer) bool {
			w := writers[p.id]
			return p.adopt(recent.byID[p.id], w) || !w.marker && p.dropBatches(end)
		})
		if len(left) > 0 && !more {
			return false, nil
		}
	}
	ps.end, ps.snapshot = end, min(ps.snapshot, end-1) // below end, so that a snapshot is written
	ps.unreplicated = slices.DeleteFunc(ps.unreplicated, func(t txn) bool { return t.lastOffset >= end })
	ps.ongoing = slices.DeleteFunc(ps.ongoing, func(t txn) bool { _, wrote := writers[t.producerID]; return wrote })
	for id := range writers {
		if p := ps.byID[id]; p != nil && p.txnFirstOffset >= 0 {
			ps.ongoing = append(ps.ongoing, txn{producerID: id, firstOffset: p.txnFirstOffset, lastOffset: -1})
		}
	}
	slices.SortFunc(ps.ongoing, func(a, b txn) int { return cmp.Compare(a.firstOffset, b.firstOffset) })
	return true, nil
}

// dropBatches removes the batches from end on, if that is all it takes to restore the state. It
// serves producers that write rarely. The caller has checked that no marker is removed.
//
// Afterwards the state has fewer than five batches. That is enough to detect every retry: the state
// had five, and at most five are in flight, so all older batches were acknowledged.
func (p *producer) dropBatches(end kafka.Offset) bool {
	inOlderTransaction := p.txnFirstOffset >= 0 && p.txnFirstOffset < end
	if p.n < maxDuplicates || p.batches[0].lastOffset >= end || p.transactional() && !inOlderTransaction {
		return false
	}
	for p.batches[p.n-1].lastOffset >= end {
		p.n--
	}
	p.lastTimestamp = p.batches[p.n-1].timestamp
	return true
}

// transactional reports whether the producer has an open transaction or has ended one.
func (p *producer) transactional() bool { return p.txnFirstOffset >= 0 || p.coordinatorEpoch >= 0 }

// adopt sets p to recent if the replayed batches alone determine the state. recent comes from a
// replay of the log's last batches, and is nil if the producer wrote none of them.
func (p *producer) adopt(recent *producer, w tailWriter) bool {
	if recent == nil {
		return false
	}
	// Only a marker shows that the next transactional batch was the first of its transaction.
	transactionKnown := recent.coordinatorEpoch >= 0 || !p.transactional() && !w.marker
	batchesKnown := recent.n == maxDuplicates || recent.n > 0 && recent.batches[0].firstSequence() == 0 || recent.n == 0 && w.begins == recent.epoch
	if transactionKnown && batchesKnown {
		recent.since = p.since
		*p = *recent
	}
	return transactionKnown && batchesKnown
}
