package storage

// A log can't tell by itself whether a gap is a fault. A file may be lost, or the offset of a batch
// may have changed. But the topic may also have been compacted before this replica copied it, or an
// operator has skipped the offsets. So a gap is only noted, and readers pass it. It becomes damage
// when the owner has found its records on another replica, and calls MarkMissing.

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/producer"
	"github.com/highwater/highwater/internal/partition/segment"
)

// maxGaps is the number of gaps in a segment that faults can explain. More are the work of a
// cleaner. The value is a guess.
const maxGaps = 8

// These errors say why a gap must stay.
var (
	ErrThinned            = errors.New("the log has been compacted there or later, or has an old message format")
	ErrUnknownTransaction = errors.New("the missing records begin or end a transaction that this replica doesn't know")
)

// NotedGaps returns the gaps above the log start that surveys and Gaps have met, in ascending
// order.
func (l *Log) NotedGaps() []Gap {
	l.dir.mu.Lock()
	defer l.dir.mu.Unlock()
	l.gaps = slices.DeleteFunc(l.gaps, func(g Gap) bool { return g.Last < l.start.Load() })
	return slices.Clone(l.gaps)
}

// ForgetGap removes a noted gap, until its segment is surveyed again.
func (l *Log) ForgetGap(g Gap) { l.noteGaps(g.First, g.Last+1, nil) }

// KeepGap records why a noted gap can't be filled, until its segment is surveyed again.
func (l *Log) KeepGap(g Gap, why error) {
	g.Kept = why.Error()
	l.noteGaps(g.First, g.Last+1, []Gap{g})
}

// noteGaps replaces the noted gaps that begin in [from, to).
func (l *Log) noteGaps(from, to kafka.Offset, gaps []Gap) {
	l.dir.mu.Lock()
	l.gaps = append(slices.DeleteFunc(l.gaps, func(g Gap) bool { return from <= g.First && g.First < to }), gaps...)
	slices.SortFunc(l.gaps, func(a, b Gap) int { return cmp.Compare(a.First, b.First) })
	l.dir.mu.Unlock()
	if len(gaps) > 0 {
		l.dir.trouble(l)
	}
}

// CheckFrom surveys the segment that contains offset, and all later ones. Unless it returns an
// error, every offset that they lack is then damaged or in a noted gap. See CheckSegment for pace.
func (l *Log) CheckFrom(offset kafka.Offset, pace func(int) error) error {
	v := l.view.Load()
	for _, s := range v.segments[v.floor(offset):] {
		var thinned bool
		err := l.surveyStable(s, s != v.active(), pace, func(found surveyResult) {
			l.attachLocked(s, found)
			thinned = found.thinned
		})
		if err != nil {
			return err
		}
		if thinned {
			return ErrThinned
		}
	}
	return nil
}

// MarkMissing makes a noted gap count as damage. That includes its neighbors in the segment,
// because one of them may have the wrong offset.
func (l *Log) MarkMissing(g Gap, pace func(int) error) error {
	v := l.view.Load()
	s := v.segments[v.floor(g.First)]
	s.Missing.Store(g.Last + 1)
	err := l.check(s, false, pace)
	if err == nil && l.Moving() {
		err = ErrChanged // the copy may have passed the gap already
	}
	if err != nil {
		l.UnmarkMissing(pace)
	}
	return err
}

// Missing reports whether a damaged range has the gap of MarkMissing.
func (l *Log) Missing(d segment.Damage) bool {
	v := l.view.Load()
	end := v.segments[v.floor(d.Segment)].Missing.Load()
	return d.First < end && end <= d.End
}

// UnmarkMissing undoes MarkMissing, so that the gap is only noted.
func (l *Log) UnmarkMissing(pace func(int) error) {
	for _, s := range l.view.Load().segments {
		if s.Missing.Swap(0) != 0 && l.check(s, false, pace) != nil {
			l.Suspect(s.Base)
		}
	}
}

// replayAborted makes the transaction indexes of a patch that has more batches than the segment
// had.
func (m *mending) replayAborted() error {
	l, v := m.l, m.l.view.Load()
	i := slices.Index(v.segments, m.old[0])
	if i < 0 {
		return ErrChanged
	}
	var ps *producer.State
	var err error
	// Each call goes on from the last one, so that syncs wait for only one segment at a time.
	for k := 0; k <= i && logfile.UnlessCorrupt(err) == nil; k++ {
		l.flushing.Lock()
		ps, err = l.checkedTxns.openBefore(v.segments, k)
		l.flushing.Unlock()
	}
	if err != nil {
		return err
	}
	for _, w := range m.out {
		w.Segment.SetEnd(min(m.end, w.Segment.Base+math.MaxInt32+1), w.Size())
		r, err := w.Segment.Replay(ps, 0, math.MaxInt64)
		if err != nil {
			return err
		}
		w.Aborted = r.Aborted
	}
	return l.checkKnown(ps, v.segments[i+1:], m.end)
}

// checkKnown verifies that the later segments agree with ps, the state at end. If the log has
// copied a gap from its leader, it has never seen those batches, and would show the aborted ones.
// The first snapshot stands for all that follows, unless it is empty; see openBefore.
func (l *Log) checkKnown(ps *producer.State, later []*segment.Segment, end kafka.Offset) error {
	for _, s := range later {
		if decided, err := l.checkKnownIn(ps, s); decided || err != nil {
			return err
		}
	}
	if len(ps.Ongoing()) > 0 && ps.Ongoing()[0].FirstOffset >= l.start.Load() && ps.Ongoing()[0].FirstOffset < l.LastStableOffset(end) {
		return ErrUnknownTransaction // it is still open, and readers wouldn't wait for it
	}
	return nil
}

// checkKnownIn implements checkKnown for one segment, so that syncs wait for only one at a time.
func (l *Log) checkKnownIn(ps *producer.State, s *segment.Segment) (decided bool, _ error) {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if snapshot, err := l.snapshots.read(s.Base); err == nil && len(snapshot) > 0 {
		if !sameTransactions(ps.Entries(), snapshot, l.start.Load()) {
			return true, ErrUnknownTransaction
		}
		return true, nil
	}
	r, err := s.Replay(ps, 0, math.MaxInt64)
	if err != nil {
		return false, err
	}
	for _, e := range r.Aborted {
		listed, err := s.AbortedFrom(e.LastOffset)
		if err != nil || len(listed) == 0 || listed[0].LastOffset != e.LastOffset || listed[0].FirstOffset > e.FirstOffset {
			return false, cmp.Or(err, ErrUnknownTransaction)
		}
	}
	return false, nil
}

// sameTransactions reports whether two producer states have the same open transactions. It ignores
// those that began below start, where batches may be gone.
func sameTransactions(a, b []logfile.SnapshotEntry, start kafka.Offset) bool {
	within := func(some, all []logfile.SnapshotEntry) bool {
		return !slices.ContainsFunc(some, func(e logfile.SnapshotEntry) bool {
			return e.TxnFirstOffset >= start && !slices.ContainsFunc(all, func(o logfile.SnapshotEntry) bool {
				return o.ProducerID == e.ProducerID && o.TxnFirstOffset >= 0 && (o.TxnFirstOffset == e.TxnFirstOffset || o.TxnFirstOffset < start)
			})
		})
	}
	return within(a, b) && within(b, a)
}
