package storage

// This file tells how far behind a reader is. It only observes: nothing else depends on it.

import (
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/insight/arrival"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// arrivals has its own lock, so that a question never waits for a write to the disk.
type arrivals struct {
	mu      sync.Mutex // taken last
	history arrival.History
	newest  int64 // the largest timestamp of the last append
}

func (a *arrivals) with(f func(h *arrival.History)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f(&a.history)
}

// noteArrivalLocked must be called before the producers' state has the batch.
func (l *Log) noteArrivalLocked(now time.Time, b *record.Facts) {
	end := kafka.Offset(0)
	if !b.Transactional && !b.Control && b.Count != 0 {
		end = b.LastOffset + 1
	} else if b.Control && b.Marker == record.Commit {
		if p := l.producers.Get(b.ProducerID); p != nil && p.TxnFirstOffset >= 0 {
			end = p.TxnFirstOffset + 1
			if batches := p.Batches(); len(batches) > 0 {
				end = batches[len(batches)-1].LastOffset + 1
			}
		}
	}
	a := &l.arrivals
	a.mu.Lock()
	defer a.mu.Unlock()
	a.newest = b.MaxTimestamp
	a.history.Arrived(now, end)
}

// noteTransactionsLocked must be called when the open transactions may have changed.
func (l *Log) noteTransactionsLocked(now time.Time) {
	producer, first := kafka.NoProducerID, kafka.Offset(kafka.NoOffset)
	if open := l.producers.Ongoing(); len(open) > 0 {
		producer, first = open[0].ProducerID, open[0].FirstOffset
	}
	l.arrivals.with(func(h *arrival.History) { h.SetOldestTransaction(now, producer, first) })
}

// beginArrivalsLocked forgets all arrivals.
func (l *Log) beginArrivalsLocked(now time.Time, end kafka.Offset) {
	l.arrivals.with(func(h *arrival.History) { *h = arrival.Opened(now, end) })
	l.noteTransactionsLocked(now)
}

func (l *Log) truncateArrivalsLocked(now time.Time) {
	l.arrivals.with(func(h *arrival.History) { h.Truncated(l.EndOffset()) })
	l.noteTransactionsLocked(now)
}

func (l *Log) inheritArrivals(from *Log) {
	var history arrival.History
	from.arrivals.with(func(h *arrival.History) { history = h.Clone() })
	l.arrivals.with(func(h *arrival.History) { *h = history })
}

func (l *Log) noteStart(start kafka.Offset) {
	l.arrivals.with(func(h *arrival.History) { h.StartMoved(start) })
	if f := l.dir.settings.startMoved.Load(); f != nil {
		(*f)(l.partition)
	}
}

// OnStartMoved sets the function that is called, with the log's lock held, after the start of a
// log has advanced.
func (s *Settings) OnStartMoved(f *func(kafka.TopicPartition)) { s.startMoved.Store(f) }

// Arrivals is a log's view for those who measure lag. Only Examine reads the disk.
type Arrivals struct{ l *Log }

// Arrivals returns that view.
func (l *Log) Arrivals() Arrivals { return Arrivals{l} }

// CopiedLate notes that the records below end were committed before this replica had them.
func (a Arrivals) CopiedLate(end kafka.Offset) {
	a.l.arrivals.with(func(h *arrival.History) { h.CopiedLate(end) })
}

// UnexaminedEnd returns the offset from which all arrivals are known.
func (a Arrivals) UnexaminedEnd() (end kafka.Offset) {
	a.l.arrivals.with(func(h *arrival.History) { end = h.UnexaminedEnd() })
	return end
}

// FirstSince returns the lowest offset whose data is known to have arrived at t or later.
func (a Arrivals) FirstSince(t time.Time) (first kafka.Offset, found bool) {
	a.l.arrivals.with(func(h *arrival.History) { first, found = h.FirstSince(t) })
	return first, found
}

// Refused notes that a consumer's read has failed, if that was below the log start offset.
func (a Arrivals) Refused(clientID string, offset kafka.Offset) {
	if offset < a.l.LogStartOffset() {
		a.l.arrivals.with(func(h *arrival.History) { h.Refused(clientID, offset) })
	}
}

// Backlog describes the records from an offset up to the high watermark.
func (a Arrivals) Backlog(now time.Time, offset, highWatermark kafka.Offset) (b arrival.Backlog) {
	l := a.l
	l.arrivals.with(func(h *arrival.History) {
		b = h.Backlog(now, offset, l.LogStartOffset(), l.LocalStartOffset(), highWatermark)
	})
	if l.LastStableOffset(highWatermark) == highWatermark { // a repair can end one without an append
		b.Transaction = nil
	}
	return b
}

// BytesPerSecond estimates how fast the log has grown in the last ten minutes.
func (a Arrivals) BytesPerSecond(now time.Time) (rate float64) {
	l := a.l
	l.arrivals.with(func(h *arrival.History) { rate = h.Rate(now, 600) })
	segments := l.view.Load().segments
	segments = segments[max(len(segments)-2, 0):] // compaction may have thinned older ones
	var size int64
	for _, s := range segments {
		size += s.Size()
	}
	return rate * float64(size) / float64(max(l.EndOffset()-segments[0].Base, 1))
}

// Retained returns what retention looks at before it deletes a local offset: the largest timestamp
// up to the end of its segment, and the size of the later segments. known is false until Examine,
// or something else, has loaded the timestamp of that segment. Earlier ones that are not loaded
// are left out, because they could only delay the deletion.
func (a Arrivals) Retained(offset kafka.Offset) (newest, bytesAfter int64, known bool) {
	v := a.l.view.Load()
	n := v.floor(offset) + 1
	for _, s := range v.segments[:n] {
		t, ok := s.KnownTimestamp()
		if !ok && s == v.active() { // an append may be under way
			a.l.arrivals.with(func(*arrival.History) { t = a.l.arrivals.newest })
			ok = t != 0
		}
		newest, known = max(newest, t), ok
	}
	for _, s := range v.segments[n:] {
		bytesAfter += s.Size()
	}
	return newest, bytesAfter, known
}

// examineBytes is the size of the ranges whose batch headers Examine reads.
const examineBytes = 64 << 10

// examineTails are the numbers of offsets before the end from which Examine looks for data first.
// Data near the end answers for all lower offsets, so a reader that moves can't outrun the answer.
var examineTails = []kafka.Offset{1, 8, 64, 512}

// Examine reads what Backlog and Retained lack for an offset after a restart: the timestamp of its
// segment, and batch headers until it finds data. It ends early once stopped returns true.
func (a Arrivals) Examine(offset kafka.Offset, stopped func() bool) error {
	l := a.l
	offset = max(offset, l.LocalStartOffset())
	end := min(a.UnexaminedEnd(), l.LastStableOffset(l.HighWatermark()))
	for _, tail := range examineTails {
		if end-tail <= offset || a.findData(end-tail, stopped) != nil {
			break // the reader may not be affected by an error here
		}
	}
	if err := a.findData(offset, stopped); err != nil || stopped() {
		return err
	}
	v := l.view.Load()
	s := v.segments[v.floor(offset)]
	s.LearnTimestamp()
	_, err := s.MaxTimestamp()
	return err
}

func (a Arrivals) findData(from kafka.Offset, stopped func() bool) error {
	l := a.l
	revision, end := l.StableRevision(), l.LastStableOffset(l.HighWatermark())
	l.arrivals.with(func(h *arrival.History) { end = min(end, h.Unexamined(from)) })
	next, found := from, false
	for next < end && !found && !stopped() {
		var err error
		if next, found, err = a.skipToData(next, end); err != nil {
			return err
		}
	}
	l.arrivals.with(func(h *arrival.History) {
		switch {
		case l.Revision() != revision:
		case found:
			h.FoundData(next)
		case next > from:
			h.FoundNoData(from, next)
		}
	})
	return nil
}

// skipToData reads one range of headers. next is the end of its last data, or else of the range.
func (a Arrivals) skipToData(from, end kafka.Offset) (next kafka.Offset, found bool, err error) {
	s, err := a.l.Read(from, examineBytes, true, end)
	if err != nil {
		return 0, false, err
	}
	defer s.Release()
	next = end
	if s.Len() == 0 {
		return next, false, nil
	}
	aborted, err := a.l.AbortedTxns(nil, &s)
	if err != nil {
		return 0, false, err
	}
	err = s.Headers(func(b record.Batch, _ int) bool {
		isData := b.Magic() < 2
		if !isData {
			covers := func(t AbortedTxn) bool { return t.ProducerID == b.ProducerID() && t.FirstOffset <= b.LastOffset() }
			if b.Control() {
				aborted = slices.DeleteFunc(aborted, covers)
			}
			isData = !b.Control() && b.Count() > 0 && !slices.ContainsFunc(aborted, covers)
		}
		if isData || !found {
			next, found = max(b.LastOffset(), from)+1, isData
		}
		return true
	})
	return next, found, err
}
