package producer

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// TailWriters are the producers of the batches that a truncation removes.
type TailWriters map[kafka.ProducerID]tailWriter

// tailWriter describes the batches of one producer that a truncation removes.
type tailWriter struct {
	marker bool                // one of them is a transaction marker
	begins kafka.ProducerEpoch // the first of them begins this epoch's sequence; otherwise -1
}

// Add takes the header of the next batch that is removed.
func (writers TailWriters) Add(b record.Batch) {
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

// Rewind sets each of the writers back to its state at end. Each call of replay returns the state
// that a longer part of the log's end yields, and whether it may be called again. After false, the
// state is unusable and must be loaded again.
func (ps *State) Rewind(writers TailWriters, end kafka.Offset, replay func() (recent *State, more bool, err error)) (bool, error) {
	if writers == nil {
		return false, nil
	}
	var left []*Producer
	for id := range writers {
		p := ps.byID[id]
		if p == nil {
			return false, nil // it has expired
		}
		if p.since < end {
			left = append(left, p)
		}
	}
	if len(left) < len(writers) {
		ps.remove(func(p *Producer) bool {
			_, wrote := writers[p.ID]
			return wrote && p.since >= end
		})
	}
	for len(left) > 0 {
		recent, more, err := replay()
		if err != nil {
			return false, err
		}
		left = slices.DeleteFunc(left, func(p *Producer) bool {
			w := writers[p.ID]
			if p.adopt(recent.byID[p.ID], w) {
				return true
			}
			return !w.marker && p.dropBatches(end)
		})
		if len(left) > 0 && !more {
			return false, nil
		}
	}
	ps.End, ps.Snapshot = end, min(ps.Snapshot, end-1) // below end, so that a snapshot is written
	ps.unreplicated = slices.DeleteFunc(ps.unreplicated, func(t Txn) bool { return t.lastOffset >= end })
	ps.ongoing = slices.DeleteFunc(ps.ongoing, func(t Txn) bool { _, wrote := writers[t.ProducerID]; return wrote })
	for id := range writers {
		if p := ps.byID[id]; p != nil && p.TxnFirstOffset >= 0 {
			ps.ongoing = append(ps.ongoing, Txn{ProducerID: id, FirstOffset: p.TxnFirstOffset, lastOffset: -1})
		}
	}
	slices.SortFunc(ps.ongoing, func(a, b Txn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return true, nil
}

// dropBatches removes the batches from end on, if that is all it takes to restore the state. It
// serves producers that write rarely. The caller has checked that no marker is removed.
//
// Afterwards the state has fewer than five batches. That is enough to detect every retry: the state
// had five, and at most five are in flight, so all older batches were acknowledged.
func (p *Producer) dropBatches(end kafka.Offset) bool {
	inOlderTransaction := p.TxnFirstOffset >= 0 && p.TxnFirstOffset < end
	transactionMayChange := p.transactional() && !inOlderTransaction
	if p.n < MaxDuplicates || p.batches[0].LastOffset >= end || transactionMayChange {
		return false
	}
	for p.batches[p.n-1].LastOffset >= end {
		p.n--
	}
	p.LastTimestamp = p.batches[p.n-1].Timestamp
	return true
}

// transactional reports whether the producer has an open transaction or has ended one.
func (p *Producer) transactional() bool { return p.TxnFirstOffset >= 0 || p.CoordinatorEpoch >= 0 }

// adopt sets p to recent if the replayed batches alone determine the state. recent comes from a
// replay of the log's last batches, and is nil if the producer wrote none of them.
func (p *Producer) adopt(recent *Producer, w tailWriter) bool {
	if recent == nil {
		return false
	}
	// Only a marker shows that the next transactional batch was the first of its transaction.
	sawMarker := recent.CoordinatorEpoch >= 0
	withoutTransactions := !p.transactional() && !w.marker
	transactionKnown := sawMarker || withoutTransactions

	sawFirstBatch := recent.n > 0 && recent.batches[0].FirstSequence() == 0
	epochHadNoBatch := recent.n == 0 && w.begins == recent.Epoch
	batchesKnown := recent.n == MaxDuplicates || sawFirstBatch || epochHadNoBatch
	if transactionKnown && batchesKnown {
		recent.since = p.since
		*p = *recent
	}
	return transactionKnown && batchesKnown
}
