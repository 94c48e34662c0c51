package storage

// A segment without aborted transactions has no transaction index. So an index that was removed, or
// truncated between two entries, looks like a segment in which nothing happened. Consumers with
// read_committed would get aborted records, and compaction would keep them in place of committed
// ones. Only the log can tell, and reading all logs would make the start far too slow.
//
// Therefore the indexes that a process finds at its start are checked when they are used. Before a
// range of offsets is first served with read_committed or compacted, checkAborted reads the headers
// of its batches, and goes on to the markers of their transactions. If an index contradicts a
// marker, it is rebuilt. Batches that this process appended need no check.

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
)

// txnIndexCheck remembers for which offsets a log's transaction indexes are known to be complete.
type txnIndexCheck struct {
	// inherited is the log end offset when the log was opened. It never changes afterwards.
	inherited kafka.Offset
	// replayed is the last result of openBefore, or nil. Log.flushing guards it.
	replayed *openTxns

	mu     sync.Mutex
	ranges []offsetRange // below inherited; ascending, with gaps between them
	// reordered has the base offsets of the segments whose index checkOrder has rebuilt. Entries
	// around a lost marker can stay out of order, and must not cause a rebuild at each read.
	reordered map[kafka.Offset]bool
}

type offsetRange struct{ first, end kafka.Offset }

// maxCheckedRanges bounds the memory for readers that jump around. The value is a guess.
const maxCheckedRanges = 32

// skip returns the first offset from offset on that isn't checked.
func (c *txnIndexCheck) skip(offset kafka.Offset) kafka.Offset {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.ranges {
		if r.first <= offset && offset < r.end {
			return r.end
		}
	}
	return offset
}

func (c *txnIndexCheck) add(n offsetRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ranges = slices.DeleteFunc(c.ranges, func(r offsetRange) bool {
		touches := r.first <= n.end && n.first <= r.end
		if touches {
			n = offsetRange{min(r.first, n.first), max(r.end, n.end)}
		}
		return touches
	})
	if len(c.ranges) == maxCheckedRanges {
		shortest := slices.MinFunc(c.ranges, func(a, b offsetRange) int { return cmp.Compare(a.end-a.first, b.end-b.first) })
		c.ranges = slices.DeleteFunc(c.ranges, func(r offsetRange) bool { return r == shortest })
	}
	i, _ := slices.BinarySearchFunc(c.ranges, n, func(a, b offsetRange) int { return cmp.Compare(a.first, b.first) })
	c.ranges = slices.Insert(c.ranges, i, n)
}

// checkAborted makes sure that the transaction indexes list every aborted transaction with a batch
// in [from, to), below the last stable offset. It reads the current segments. Those that compaction
// has replaced were checked before that. The caller must not hold the log's locks.
func (l *Log) checkAborted(by disk.Reader, from, to kafka.Offset) error {
	if err := l.checkAbortedBelow(by, from, to, l.LastStableOffset(l.checkedTxns.inherited)); err != nil {
		return err
	}
	return l.checkOrder(from, to)
}

// checkAbortedBelow is checkAborted for a caller that knows another stable offset.
func (l *Log) checkAbortedBelow(by disk.Reader, from, to, stable kafka.Offset) error {
	to = min(to, stable)
	if from >= to {
		return nil
	}
	from = l.checkedTxns.skip(from)
	if from >= to {
		return nil
	}
	generation, v := l.generation.Load(), l.view.Load()
	end, wrong, err := l.compareMarkers(by, v, from, to, stable)
	if logfile.IsNotExist(err) && l.view.Load() != v {
		return l.checkAbortedBelow(by, from, to, stable) // a segment was removed in the meantime
	}
	if err != nil {
		if logfile.UnlessCorrupt(err) != nil {
			return err
		}
		end = from // a reader behind the damage must search for itself
	}
	if len(wrong) > 0 {
		if err := l.repairAborted(wrong); err != nil {
			return err
		}
	}
	if l.generation.Load() == generation { // a truncation can look like damage
		l.checkedTxns.add(offsetRange{from, end})
	}
	return nil
}

// compareMarkers compares the transaction indexes with the markers of the transactions that have a
// batch in [from, end). It chooses an end at or above to. wrong contains the segments whose index
// may differ. The transaction that begins at stable may have no marker.
func (l *Log) compareMarkers(by disk.Reader, v *view, from, to, stable kafka.Offset) (end kafka.Offset, wrong map[*segment.Segment]bool, err error) {
	r := l.batchesIn(v, from)
	r.by = by
	defer r.Close()
	open := map[kafka.ProducerID]kafka.Offset{} // the first offset seen of each transaction
	var begun []producer.Txn                    // in order; those that have ended leave from the front
	wrong = map[*segment.Segment]bool{}
	entries := newEntryCheck(r, wrong)
	missing := l.missing.firstAfter(v, from)
	unlessUndecided := func(err error) error {
		undecided := len(begun) > 0 && begun[0].FirstOffset < to
		if undecided {
			return l.Health().awaitMarker(err, missing)
		}
		return err
	}
	stopAt := func(end kafka.Offset) (kafka.Offset, map[*segment.Segment]bool, error) {
		if err := r.ConfirmOffset(); err != nil {
			return end, wrong, unlessUndecided(err)
		}
		return end, wrong, nil
	}
	for {
		b, err := r.nextChecked(len(open) > 0)
		begun = fromOldestOpen(begun, open)
		if err != nil {
			return end, wrong, unlessUndecided(err)
		}
		atLogEnd := b == nil
		reachedMissing := missing != nil && (atLogEnd || b.BaseOffset() >= missing.First)
		if reachedMissing {
			return min(to, missing.First), wrong, unlessUndecided(r.ConfirmOffset())
		}
		if atLogEnd || b.BaseOffset() >= l.checkedTxns.inherited {
			return stopAt(l.checkedTxns.inherited) // this process writes all later markers
		}
		end = b.BaseOffset()
		if len(begun) > 0 {
			end = begun[0].FirstOffset
		}
		// The next call reads everything from end on again. With long transactions, stopping at to
		// would read them once for each fetch.
		rereadIsShort := b.BaseOffset()-end <= end-from
		farEnough := end >= to && rereadIsShort
		if end >= stable || farEnough {
			return stopAt(end)
		}
		if err := entries.compare(); err != nil {
			return end, wrong, unlessUndecided(err)
		}
		if !b.Transactional() {
			continue
		}
		id := b.ProducerID()
		first, known := open[id]
		switch {
		case !b.Control() && !known:
			open[id] = b.BaseOffset()
			begun = append(begun, producer.Txn{ProducerID: id, FirstOffset: b.BaseOffset()})
		case b.Control() && known:
			ends, right, err := r.compareMarker(first)
			if err != nil {
				return end, wrong, unlessUndecided(err)
			}
			if ends {
				delete(open, id)
			}
			if !right || entries.hides(first) {
				v.addWrongIndexes(wrong, first, r.seg)
			}
		}
	}
}

// fromOldestOpen drops the transactions that have ended from the front of begun.
func fromOldestOpen(begun []producer.Txn, open map[kafka.ProducerID]kafka.Offset) []producer.Txn {
	for len(begun) > 0 {
		if first, ok := open[begun[0].ProducerID]; ok && first == begun[0].FirstOffset {
			break
		}
		begun = begun[1:]
	}
	return begun
}

// addWrongIndexes adds the segment whose index contradicts a marker to wrong. It also adds the
// earlier ones from an offset on, because their entries may have too high a last stable offset,
// which ends a search.
func (v *view) addWrongIndexes(wrong map[*segment.Segment]bool, from kafka.Offset, withMarker *segment.Segment) {
	for i := v.floor(from); i <= v.floor(withMarker.Base); i++ {
		wrong[v.segments[i]] = true
	}
}

// awaitMarker converts the error that has ended the search for a marker. missing is a later range
// that is missing, or nil. The marker's index entry may be gone too, so readers wait for the
// repair. If that can't succeed, the *CorruptError stays, and the index must do.
func (h Health) awaitMarker(err error, missing *segment.Damage) error {
	switch {
	case missing != nil && logfile.UnlessCorrupt(err) == nil:
		err = missing.Err()
	case h.repairable(err) && h.log.givenUp.awaitsMarkers(h.log.view.Load()):
		h.SuspectFile(err)
	default:
		return err
	}
	return kerr.KafkaStorageError.With("the outcome of a transaction waits for a repair: %v", err)
}

// awaitOffsets returns an error if a batch of s may have moved into an aborted transaction, or out
// of one. The indexes still have the right offsets, so consumers would filter the wrong records.
func (v *view) awaitOffsets(s *segment.Segment) error {
	if !s.MayHaveMovedBatch() {
		return nil
	}
	end := v.baseAfter(s)
	for _, later := range v.segments[v.floor(s.Base):] {
		entries, err := later.AbortedFrom(s.Base)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.FirstOffset < end {
				return kerr.KafkaStorageError.With("the outcome of a transaction waits for a repair of %s", s.File.Path())
			}
			if e.LastStableOffset >= end {
				return nil
			}
		}
	}
	return nil
}

// compareMarker compares the current batch of r, a control batch, with its segment's transaction
// index. Its producer has a transaction with a batch at the offset first.
func (r *BatchReader) compareMarker(first kafka.Offset) (ends, right bool, err error) {
	b, err := r.Whole()
	if err != nil {
		return false, false, err
	}
	f, err := record.Facts{}, b.Check()
	if err == nil {
		f, err = producer.FactsOf(b, r.pos)
	}
	if err != nil {
		return false, false, logfile.CorruptAt(r.scan.Name(), r.pos, "control batch at offset %d: %v", b.BaseOffset(), err)
	}
	if f.Marker == record.UnknownControl {
		return false, true, nil
	}
	entries, err := r.seg.AbortedFrom(f.LastOffset)
	listed := len(entries) > 0 && entries[0].LastOffset == f.LastOffset
	if f.Marker == record.Abort {
		return true, listed && entries[0].ProducerID == f.ProducerID && entries[0].FirstOffset <= first, err
	}
	return true, !listed, err
}

// repairAborted rebuilds the transaction indexes of those segments that are still in the log.
// Appends wait only if the active segment is among them.
func (l *Log) repairAborted(wrong map[*segment.Segment]bool) error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if l.isClosed() {
		return ErrClosed
	}
	v := l.view.Load()
	changed, err := l.rebuildAborted(v.segments[:len(v.segments)-1], func(s *segment.Segment) bool { return wrong[s] }, keepLostMarkers)
	if err == nil && wrong[v.active()] {
		var ps *producer.State
		ps, err = l.openBefore(v.segments, len(v.segments)-1) // reads the sealed segments without l.mu
		if err == nil {
			// This brings the headers into the page cache. The rebuild meets the same errors.
			r, _ := v.active().Replay(ps, 0, math.MaxInt64)
			_, _ = l.withLostMarkers(v.active(), r.Aborted)
			l.mu.Lock()
			defer l.mu.Unlock()
			var more []string
			more, err = l.rebuildAborted(l.view.Load().segments, func(s *segment.Segment) bool { return s == v.active() }, keepLostMarkers)
			changed = append(changed, more...)
		}
	}
	for _, name := range changed {
		l.dir.note("rebuilt transaction index, because it did not match the log", "partition", l.partition, "file", name)
	}
	l.Health().SuspectFile(err)
	return err
}

// restoreAborted rebuilds a transaction index that a reader couldn't decode.
func (l *Log) restoreAborted(s *segment.Segment) error {
	if !s.TxnIndexDamaged() {
		return nil
	}
	return l.repairAborted(map[*segment.Segment]bool{s: true})
}

// openTxns is a producer snapshot with only the open transactions, made from the log itself.
type openTxns struct {
	generation uint64 // Log.generation at that time
	base       kafka.Offset
	entries    []logfile.SnapshotEntry
}

// openBefore returns the transactions that are open before segments[i]. It reads the headers of all
// earlier batches, because a snapshot with a valid checksum can still be wrong: Kafka writes empty
// ones after a clean shutdown if it finds none. Snapshots only stand in for records that are
// deleted, damaged or missing. The next call continues from the result. The caller must hold
// l.flushing.
func (l *Log) openBefore(segments []*segment.Segment, i int) (*producer.State, error) {
	fromSnapshot := func(s *segment.Segment) (*producer.State, error) {
		entries, err := l.snapshots.read(s.Base)
		return producer.FromSnapshot(entries, s.Base), err
	}
	ps, err := fromSnapshot(segments[0])
	if logfile.UnlessCorrupt(err) != nil && !logfile.IsNotExist(err) {
		return nil, err
	}
	next, generation := 0, l.generation.Load()
	if known := l.checkedTxns.replayed; known != nil && known.generation == generation {
		if j := (&view{segments}).floor(known.base); j <= i && segments[j].Base == known.base {
			ps, next = producer.FromSnapshot(known.entries, known.base), j
		}
	}
	var damage error // of a segment that no snapshot has made up for yet
	for ; next < i; next++ {
		r, err := segments[next].Replay(ps, 0, math.MaxInt64)
		if logfile.UnlessCorrupt(err) != nil {
			return nil, err
		}
		// The border alone doesn't tell, because it also rises above offsets that were lost.
		cleaned := l.Compacted() && l.mayBeCleaned(segments[next].Base)
		missing := !cleaned && r.Records < segments[next+1].Base-segments[next].Base
		damage = cmp.Or(damage, err)
		if damage == nil && !missing {
			continue
		}
		if after, err := fromSnapshot(segments[next+1]); err == nil {
			ps, damage = after, nil
		}
	}
	if damage != nil {
		return nil, damage
	}
	open := slices.DeleteFunc(ps.Entries(), func(e logfile.SnapshotEntry) bool { return e.TxnFirstOffset < 0 })
	l.checkedTxns.replayed = &openTxns{generation, segments[i].Base, slices.Clone(open)}
	return ps, nil
}

// rebuildMode says what becomes of a transaction index's old entries.
type rebuildMode int

const (
	fromBatchesAlone rebuildMode = iota
	keepLostMarkers              // see withLostMarkers
)

// rebuildAborted rebuilds the transaction index of each wanted segment, and returns the files that
// have changed.
func (l *Log) rebuildAborted(segments []*segment.Segment, want func(*segment.Segment) bool, mode rebuildMode) (changed []string, err error) {
	for i, s := range segments {
		if !want(s) {
			continue
		}
		ps, err := l.openBefore(segments, i)
		if err != nil {
			return changed, err
		}
		r, err := s.Replay(ps, 0, math.MaxInt64)
		if err == nil && mode == keepLostMarkers {
			r.Aborted, err = l.withLostMarkers(s, r.Aborted)
		}
		if err != nil {
			return changed, err
		}
		differs, err := s.ReplaceAborted(r.Aborted)
		if err != nil && differs {
			err = l.fail(err)
		}
		if err != nil {
			return changed, fmt.Errorf("rebuild the transaction index of %s: %w", s.File.Path(), err)
		}
		if differs {
			changed = append(changed, s.Path(logfile.TxnIndexSuffix))
		}
	}
	return changed, nil
}

// restoreIndexes rebuilds all indexes of the segments that have no offset index, as Kafka does. The
// transaction indexes come first, because Kafka trusts them once the offset index is there.
func (l *opening) restoreIndexes(segments []*segment.Segment) error {
	lacks := func(s *segment.Segment) bool { return !s.HadIndex() && s.Size() > 0 }
	if !slices.ContainsFunc(segments, lacks) {
		return nil
	}
	_, err := l.rebuildAborted(segments, lacks, fromBatchesAlone)
	l.checkedTxns.replayed = nil // recovery may still remove segments
	n := 0
	for _, s := range segments {
		if err == nil && lacks(s) {
			n++
			_, err = s.Summary() // rebuilds the other indexes
		}
	}
	if err != nil {
		l.found.note("could not rebuild missing indexes", "error", err)
		return logfile.UnlessCorrupt(err) // the other segments remain readable
	}
	l.found.note("rebuilt missing indexes", "segments", n, "dir", l.path)
	return nil
}
