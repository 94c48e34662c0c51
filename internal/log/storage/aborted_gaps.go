package storage

// A gap in the offsets may have had a transaction's marker. The batches then show one transaction
// where there were two, and only the transaction index knows better. So a rebuild keeps the entries
// that such a marker explains.
//
// That holds for compacted logs too. Compaction removes aborted records, so none are left before
// one of its gaps.

import (
	"cmp"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
)

// withLostMarkers adds what the index of s knows about lost markers to its rebuilt entries.
func (l *Log) withLostMarkers(s *segment.Segment, rebuilt []logfile.AbortedEntry) ([]logfile.AbortedEntry, error) {
	listed, err := s.AbortedFrom(0)
	if err != nil {
		return rebuilt, logfile.UnlessCorrupt(err)
	}
	byMarker := func(a, b logfile.AbortedEntry) int { return cmp.Compare(a.LastOffset, b.LastOffset) }
	for _, e := range listed {
		var keep bool
		i, hasMarker := slices.BinarySearchFunc(rebuilt, e, byMarker)
		switch {
		case !hasMarker && e.LastOffset < s.Next():
			if keep, err = l.endsInGap(e); keep {
				rebuilt = slices.Insert(rebuilt, i, e)
			}
		case hasMarker && rebuilt[i].ProducerID == e.ProducerID && rebuilt[i].FirstOffset < e.FirstOffset:
			if keep, err = l.beginsAfterGap(e, rebuilt[i].FirstOffset); keep {
				rebuilt[i].FirstOffset = e.FirstOffset
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return rebuilt, nil
}

// syncedAborts returns the transaction index of segment i if recovery must keep it, or else nil.
// Kafka doesn't recover a segment that ends at the recovery point, unless it lacks its offset
// index. The entries below that point are synced, and checkAborted checks them before their use.
func (l *opening) syncedAborts(i int) ([]logfile.AbortedEntry, error) {
	s := l.segments[i]
	synced := i+1 < len(l.segments) && l.segments[i+1].Base == l.recoveryPoint
	if !synced || !s.HadIndex() || !s.HasTxnIndex() || s.Damages() != nil {
		return nil, nil
	}
	b, err := l.fs.ReadFile(s.Path(logfile.TxnIndexSuffix), math.MaxInt32)
	if err != nil || len(b) == 0 {
		return nil, logfile.UnlessNotExist(err)
	}
	entries, _ := logfile.DecodeAborted(b, s.Base) // a damaged index is rebuilt
	// A power failure can bring back the entries that a truncation has removed.
	return slices.DeleteFunc(entries, func(e logfile.AbortedEntry) bool { return e.LastOffset >= l.recoveryPoint }), nil
}

// endsInGap reports whether e's transaction still has records, and a gap in place of its marker.
// Without records, the entry would only hide the producer's later ones, because consumers wait for
// the marker.
func (l *Log) endsInGap(e logfile.AbortedEntry) (bool, error) {
	r := l.BatchesFrom(e.FirstOffset)
	defer r.Close()
	hasRecords := e.FirstOffset < r.segments[0].Base // they may be in remote storage
	for {
		b, err := r.nextPastDamage()
		if b == nil || b.BaseOffset() > e.LastOffset {
			return hasRecords, err
		}
		own := b.ProducerID() == e.ProducerID
		if b.LastOffset() >= e.LastOffset || (own && b.Control()) {
			return false, nil
		}
		hasRecords = hasRecords || (own && b.Count() > 0)
	}
}

// beginsAfterGap reports whether a gap separates e from its producer's earlier batches. They begin
// at from, and have no marker.
func (l *Log) beginsAfterGap(e logfile.AbortedEntry, from kafka.Offset) (bool, error) {
	r := l.BatchesFrom(from)
	defer r.Close()
	separated := false
	for next := max(from, r.segments[0].Base); next < e.FirstOffset; {
		b, err := r.nextPastDamage()
		if b == nil {
			return true, err
		}
		if b.BaseOffset() > next {
			separated = true
		}
		if b.BaseOffset() < e.FirstOffset && b.ProducerID() == e.ProducerID {
			separated = false
		}
		next = b.NextOffset()
	}
	return separated, nil
}

// nextPastDamage is Next, but goes on with the next segment after damage. That looks like a gap.
func (r *BatchReader) nextPastDamage() (record.Batch, error) {
	for {
		b, err := r.Next()
		if err == nil || logfile.UnlessCorrupt(err) != nil {
			return b, err
		}
		if r.seg == nil { // it could not be opened
			r.segments = r.segments[1:]
		}
		r.Close()
	}
}
