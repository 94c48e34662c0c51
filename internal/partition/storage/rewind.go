package storage

// Most truncations remove a few batches after a change of leader, and writes with acks=all wait for
// them. A replay from the last producer snapshot would read the whole active segment. So the code
// here restores only the producers that wrote the removed batches, from the end of the log.

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

const (
	// firstRewindWindow is how many bytes at the end of the log a rewind reads first.
	firstRewindWindow = 64 << 10
	// lastRewindWindow limits the tail, and the bytes before it, that a rewind reads.
	lastRewindWindow = 32 << 20
)

// tailWriter describes the batches of one producer that a truncation removes.
type tailWriter struct {
	marker bool                // one of them is a transaction marker
	begins kafka.ProducerEpoch // the first of them begins this epoch's sequence; otherwise -1
}

// tailWritersLocked returns the producers of the batches from offset on. It returns nil if the tail
// is too long for a rewind, is damaged, or leaves no batch in the active segment.
func (l *Log) tailWritersLocked(offset kafka.Offset) (map[kafka.ProducerID]tailWriter, error) {
	s := l.view.Load().active()
	if offset <= s.base || l.producers.end != s.next() || l.noProducers != nil || s.damages() != nil {
		return nil, nil
	}
	f, err := s.log.use()
	if err != nil {
		return nil, err
	}
	defer s.log.release()
	first, ok, err := l.locate(s, f, offset, s.size())
	if err != nil || !ok || first.pos == 0 || s.size()-first.pos > lastRewindWindow {
		return nil, unlessCorrupt(err)
	}
	scan := scanHeaders(f, first.pos, s.size())
	defer scan.close()
	writers := map[kafka.ProducerID]tailWriter{}
	for {
		b, _, _, ok, err := scan.next()
		if err != nil {
			return nil, unlessCorrupt(err)
		}
		if !ok {
			return writers, nil
		}
		if !b.HasProducerID() {
			continue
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
}

// unlessCorrupt returns nil for a *CorruptError, and any other error unchanged.
func unlessCorrupt(err error) error {
	if _, corrupt := errors.AsType[*CorruptError](err); corrupt {
		return nil
	}
	return err
}

// restoreProducersLocked restores the producer state after a truncation to end, and writes a
// snapshot. writers is the result of tailWritersLocked before the truncation.
func (l *Log) restoreProducersLocked(writers map[kafka.ProducerID]tailWriter, end kafka.Offset, now time.Time) error {
	rewound, err := l.rewindLocked(writers, end)
	if err != nil {
		return err
	}
	if !rewound {
		return l.suspendProducersLocked(l.loadProducersLocked(end, now, false, nil))
	}
	if err := l.dropSnapshotsLocked(func(o kafka.Offset) bool { return o > end }); err != nil {
		return err
	}
	ps := l.producers
	ps.end, ps.snapshot = end, min(ps.snapshot, end-1) // below end, so that a snapshot is written
	ps.unreplicated = slices.DeleteFunc(ps.unreplicated, func(t txn) bool { return t.lastOffset >= end })
	ps.ongoing = slices.DeleteFunc(ps.ongoing, func(t txn) bool { _, wrote := writers[t.producerID]; return wrote })
	for id := range writers {
		if p := ps.byID[id]; p != nil && p.txnFirstOffset >= 0 {
			ps.ongoing = append(ps.ongoing, txn{producerID: id, firstOffset: p.txnFirstOffset, lastOffset: -1})
		}
	}
	slices.SortFunc(ps.ongoing, func(a, b txn) int { return cmp.Compare(a.firstOffset, b.firstOffset) })
	l.publishUnstableLocked()
	return l.takeSnapshotLocked()
}

// rewindLocked sets each of the writers back to its state at end. If it returns false, the state is
// unusable and must be loaded again.
func (l *Log) rewindLocked(writers map[kafka.ProducerID]tailWriter, end kafka.Offset) (bool, error) {
	if writers == nil {
		return false, nil
	}
	var left []*producer
	for id := range writers {
		p := l.producers.byID[id]
		if p == nil {
			return false, nil // it has expired
		}
		if p.since >= end {
			delete(l.producers.byID, id)
		} else {
			left = append(left, p)
		}
	}
	s := l.view.Load().active()
	for window := int64(firstRewindWindow); len(left) > 0; window *= 8 {
		s.mu.Lock()
		pos, err := s.idx.positionFloor(s.size() - window)
		s.mu.Unlock()
		if err != nil {
			return false, err
		}
		recent := newProducers(s.base)
		if _, err := l.replaySegment(recent, s, pos, end); err != nil {
			return false, unlessCorrupt(err)
		}
		left = slices.DeleteFunc(left, func(p *producer) bool {
			w := writers[p.id]
			return p.adopt(recent.byID[p.id], w) || !w.marker && p.dropBatches(end)
		})
		if pos == 0 || window >= lastRewindWindow {
			break
		}
	}
	return len(left) == 0, nil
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
