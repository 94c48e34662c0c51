package storage

// No checksum covers the offset and the leader epoch of a batch. A log that copies a flipped bit
// there skips records or gets a wrong history, and nothing shows that afterwards. The source can
// check both, but it only looks at the first batch that it sends. So the two share the work:
//
//   - A batch is irregular if it doesn't continue the one before, or begins another leader epoch.
//   - The copy takes an irregular batch only if it is the first one, or if the next one confirms
//     it. Otherwise it stops there, so that the batch comes first in the next read.
//   - The source checks an irregular first batch: a gap in readSegment, and the rest in
//     CheckFirstBatch. A move needs no more than the first, because it inherits the history, with
//     which a later scan finds a wrong epoch.
//   - In a segment with gaps, a batch can move without contradicting its neighbors. So the source
//     first compares the whole segment with its digest, in CheckGaps.

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// KeepConfirmed shortens another log's batches to those that this log may copy. That includes at
// least the first one. If two batches overlap, either may have moved, and it returns an
// *UnexpectedOffsetError. The source then checks them, because they are read again.
func (l *Log) KeepConfirmed(v *record.Validated) error {
	batches := v.Batches
	n := len(batches)
	for i := n - 1; i > 0; i-- {
		b, before := &batches[i], &batches[i-1]
		if b.FirstOffset <= before.LastOffset && v.Batch(i).Magic() >= 2 {
			return &UnexpectedOffsetError{l.partition, b.FirstOffset, before.LastOffset + 1}
		}
		isLast := i == len(batches)-1
		unconfirmedGap := b.FirstOffset > before.LastOffset+1 && isLast
		unconfirmedEpoch := b.LeaderEpoch != before.LeaderEpoch && (isLast || batches[i+1].LeaderEpoch != b.LeaderEpoch)
		if unconfirmedGap || unconfirmedEpoch {
			n = i
		}
	}
	if n < len(batches) {
		*v = v.Part(0, n)
	}
	return nil
}

// CheckFirstBatch checks a slice for a follower whose last batch has a leader epoch. If the first
// batch begins another epoch than the history has there, the follower gets KAFKA_STORAGE_ERROR
// until the other replicas were asked about that.
func (l *Log) CheckFirstBatch(s *Slice, copied kafka.LeaderEpoch) error {
	if s.seg == nil {
		return nil
	}
	if overlaps := s.first.Base < s.offset; overlaps { // that is normal at the log start
		if err := s.seg.CheckAround(s.f, max(s.first.Base, s.seg.Base), s.view.baseAfter(s.seg), s.seg.Size()); err != nil {
			l.Health().SuspectFile(err)
			return l.readFailed(err)
		}
	}
	if s.first.Epoch == copied || s.first.Epoch == kafka.NoLeaderEpoch {
		return nil
	}
	listed, known := l.epochs.at(s.first.Last)
	doubt := EpochDoubt{s.first.Last, s.first.Epoch, listed}
	if !known || listed == doubt.Epoch || l.doubts.hasEnded(doubt) {
		return nil
	}
	l.Health().doubt(doubt)
	if !l.doubts.holding.Load() {
		return nil
	}
	return l.doubtedAt(doubt.LastOffset)
}

// CheckGaps checks a slice that another log will copy, if its segment has gaps. That takes several
// calls for a large segment. Until it is done, the slice becomes empty, and the caller must read
// again. The slice is also released after an error. Without mayRead, a check makes no progress.
func (l *Log) CheckGaps(s *Slice, mayRead bool, now time.Time) (done bool, err error) {
	if s.seg == nil || s.seg == s.view.active() || s.seg.AllDamages() != nil {
		return true, nil
	}
	if s.offset >= l.Border().LastGapEnd() && !l.mayBeCleaned(s.offset) {
		return true, nil
	}
	if done, err = s.seg.CheckDigest(s.f, mayRead, now); done {
		return true, nil
	}
	s.Release()
	l.Health().SuspectFile(err)
	return false, l.readFailed(err)
}
