package storage

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
)

// TruncateTo removes all records from offset onward. If offset is inside a batch, the whole batch
// is removed. The log then ends after its last batch, which is before offset if compaction has left
// a gap there. If the log already ends at or before offset, TruncateTo removes only epochs without
// records.
func (l *Log) TruncateTo(offset kafka.Offset, now time.Time) error {
	if err := l.Health().checkTruncation(offset); err != nil {
		return err
	}
	if err := l.Health().markMissingBelow(offset); err != nil {
		return err
	}
	return l.truncate(offset, func() error {
		if err := l.truncateLocked(offset, now); err != nil {
			return fmt.Errorf("truncate %v to %d: %w", l.partition, offset, err)
		}
		return nil
	})
}

// truncate calls truncateSegmentsLocked, which removes at least the records from offset onward.
//
// No checkpoint may remain above the new end. After a crash, the records appended there later would
// count as synced, deleted, committed or compacted. So the checkpoints are lowered before any
// record is removed. They are lowered again if the log then ends before offset. The log start
// offset is the exception; see truncate_start.go.
func (l *Log) truncate(offset kafka.Offset, truncateSegmentsLocked func() error) error {
	if err := l.leaveJournal(offset); err != nil {
		return err
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	err := l.checkpointLowered(func() error {
		if offset < l.EndOffset() {
			l.generation.Add(1) // a clean that ends now must not raise the cleaned offset again
			l.limitOffsetsLocked(offset)
		}
		return nil
	})
	if err != nil {
		return err
	}
	mark, err := l.markTruncation(offset)
	if err != nil {
		return err
	}
	err = l.checkpointLowered(func() error {
		generation := l.generation.Load()
		if err := truncateSegmentsLocked(); err != nil {
			return l.fail(err)
		}
		l.limitOffsetsLocked(l.EndOffset())
		l.early.truncated(l.EndOffset())
		l.Health().forgetHealedTearsLocked()
		if l.generation.Load() != generation {
			l.generation.Add(1) // CleanRange takes no lock, so it may have seen the log half truncated
		}
		return nil
	})
	if err != nil || mark == nil {
		return err
	}
	return l.unmarkTruncation(mark)
}

// limitOffsetsLocked lowers the recovery point, the cleaned offset and the high watermark to end.
// The caller holds flushing, and the log has left the journal.
func (l *Log) limitOffsetsLocked(end kafka.Offset) {
	l.trail.Reset(0, l.EndOffset())
	lowerTo(&l.recovery, end)
	lowerTo(&l.cleaned, end)
	lowerTo(&l.formerlyCleaned, end)
	lowerTo(&l.cleanable, end)
	if l.hasCheckpoints() {
		lowerTo(&l.hw, end)
	}
}

// lowerTo lowers an offset to limit, and reports whether it was higher.
func lowerTo(offset *atomic.Int64, limit kafka.Offset) bool {
	for {
		old := offset.Load()
		if old <= limit {
			return false
		}
		if offset.CompareAndSwap(old, limit) {
			return true
		}
	}
}

// LowerRecoveryPoint lowers the recovery point to offset, on disk too. If it is called before a
// truncation, a crash during the truncation doesn't look like a loss of synced records.
func (l *Log) LowerRecoveryPoint(offset kafka.Offset) error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	lowered := lowerTo(&l.recovery, offset)
	l.mu.Unlock()
	if lost := !l.hasCheckpoints() && l.dir.checkpoints.swapLostUpTo(0) > 0; !lost && !lowered {
		return nil
	}
	return l.dir.checkpoints.WriteRecoveryPoints()
}

func (l *Log) truncateLocked(offset kafka.Offset, now time.Time) error {
	v := l.view.Load()
	if end := v.active().Next(); offset >= end {
		return l.truncateEpochs(end) // this broker may have led an epoch without appending
	}
	if offset < v.segments[0].Base {
		start := min(offset, l.start.Load())
		if l.Tier().HasRemoteOnly() { // the producers at offset are unknown, so it begins like a new replica
			offset = start
		}
		return l.restartLocked(&Prefix{Start: start, End: offset}, l.Tier().On(), now)
	}
	writers, err := l.tailWritersLocked(offset)
	if err != nil {
		return err
	}
	l.generation.Add(1)
	keep := v.floor(offset)
	gone := v.segments[keep+1:]
	s := v.segments[keep]
	// Make the shorter log visible to new readers before the files change.
	l.view.Store(&view{v.segments[: keep+1 : keep+1]})
	if err := l.truncateSegmentsLocked(gone, now); err != nil {
		return err
	}
	l.missing.endAbsenceLocked(s)
	// If the next segment was compacted, this one may end before the next one's base offset.
	// Truncate determines the actual end.
	if err := s.Truncate(offset); err != nil {
		return err
	}
	l.inherited.truncated(s)
	if len(gone) > 0 || s.Size() == 0 {
		l.created, l.jitter = now, l.dir.randomJitter(l.config.Load().SegmentJitter)
	}
	end := s.Next()
	if err := l.truncateEpochs(end); err != nil {
		return err
	}
	l.start.Store(min(l.start.Load(), end))

	if err := l.restoreProducersLocked(writers, end, now); err != nil {
		return err
	}
	if !l.hasCheckpoints() {
		if err := l.forgetCloseLocked(); err != nil {
			return err
		}
	}
	l.truncateArrivalsLocked(now)
	if err := l.trimBorder(); err != nil {
		return err
	}
	mustRoll, err := l.list.truncated(s)
	if err == nil && mustRoll {
		_, err = l.rollLocked(s.Next(), now)
	}
	if err != nil {
		return err
	}
	return l.fs.SyncDir(l.path)
}

// truncateEpochs removes the epochs that start at or after end, also from the file. The log may
// continue with an older epoch, and after a crash Kafka's recovery would trust the file.
func (l *Log) truncateEpochs(end kafka.Offset) error {
	l.epochs.truncateEnd(end)
	return l.epochs.write(l.fs, l.path, math.MaxInt64)
}

// truncateSegmentsLocked removes segments immediately, ignoring file.delete.delay.ms. If their
// .deleted files remained, recovery would assume that a cleaner may have replaced the segments.
func (l *Log) truncateSegmentsLocked(segments []*segment.Segment, now time.Time) error {
	if err := l.removeSegmentsLocked(segments, now); err != nil {
		return err
	}
	return l.removeNowLocked(segments)
}

// TruncateFullyAndStartAt empties the log and sets the offset of its next record. The log start
// offset becomes logStart, or offset if logStart is negative.
func (l *Log) TruncateFullyAndStartAt(offset, logStart kafka.Offset, now time.Time) error {
	if logStart < 0 {
		logStart = offset
	}
	return l.truncate(offset, func() error {
		if err := l.restartLocked(&Prefix{Start: logStart, End: offset}, l.Tier().On(), now); err != nil {
			return fmt.Errorf("truncate %v fully: %w", l.partition, err)
		}
		return nil
	})
}

// restartLocked replaces all segments with an empty one after a prefix. uploaded means that the
// records of the prefix are in remote storage.
func (l *Log) restartLocked(p *Prefix, uploaded bool, now time.Time) error {
	return l.restartByLocked(l.truncateSegmentsLocked, p, uploaded, now)
}

// restartByLocked is restartLocked with another way to discard the old segments.
func (l *Log) restartByLocked(discard func([]*segment.Segment, time.Time) error, p *Prefix, uploaded bool, now time.Time) error {
	offset, logStart := p.End, p.Start
	l.generation.Add(1)
	// After a crash, an old snapshot at offset would give its producers to the new segment.
	// The one that stands for remote records goes with its segment.
	first, remote := l.LocalStartOffset(), l.Tier().HasRemoteOnly()
	if len(l.snapshots.offsets) > 0 {
		if err := l.snapshots.dropLocked(func(o kafka.Offset) bool { return o != first || !remote }); err != nil {
			return err
		}
		if err := l.fs.SyncDir(l.path); err != nil {
			return err
		}
	}
	// Remove the old files first because the new segment may have the same name as an old one.
	if err := discard(l.view.Load().segments, now); err != nil {
		return err
	}
	// With the old history, the segments below the new one would seem to be missing.
	l.epochs.clear()
	l.list.synced = 0
	if err := errors.Join(l.epochs.write(l.fs, l.path, math.MaxInt64), l.list.remove(), l.border.clear()); err != nil {
		return err
	}
	ps := producer.NewState(offset)
	if logStart < offset && uploaded {
		if err := l.Tier().storeLocked(p); err != nil {
			return err
		}
		ps = producer.FromSnapshot(p.Producers, offset)
	} else if err := l.tier.unmark(); err != nil {
		return err
	}
	s, err := l.newSegmentLocked(offset, now)
	if err != nil {
		return err
	}
	l.view.Store(&view{[]*segment.Segment{s}})
	l.start.Store(logStart)
	l.producers = ps
	l.beginArrivalsLocked(now, offset)
	l.suspension.end()
	l.publishUnstableLocked()
	l.namesDirty.Store(true)
	if err := l.syncNamesLocked(); err != nil {
		return err
	}
	// Until now, a power failure could bring back old records that were never synced.
	l.recovery.Store(offset)
	return nil
}

// AdvanceStartOffset advances the log start offset, for DeleteRecords and for a follower's fetch.
// It does nothing if the log start offset is already at or above offset. It returns
// OFFSET_OUT_OF_RANGE if offset is above the high watermark. The next DeleteOldSegments deletes the
// segments below the new start.
func (l *Log) AdvanceStartOffset(offset kafka.Offset) (moved bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return false, err
	}
	if hw := l.hw.Load(); offset > hw {
		return false, kerr.OffsetOutOfRange.With("Cannot increment the log start offset to %d of partition %s since it is larger than the high watermark %d", offset, l.partition, hw)
	}
	return l.advanceStartLocked(offset), nil
}

func (l *Log) advanceStartLocked(offset kafka.Offset) bool {
	if offset <= l.start.Load() {
		return false
	}
	l.start.Store(offset)
	l.epochs.truncateStart(offset)
	l.producers.StartMoved(offset)
	l.noteStart(offset)
	l.publishUnstableLocked()
	return true
}
