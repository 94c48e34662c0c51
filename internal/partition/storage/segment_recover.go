package storage

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// reindexing rebuilds the indexes of a segment while recovery reads it. No other goroutine may use
// the segment.
type reindexing struct {
	seg      *segment
	interval int
}

// reindex begins with empty indexes. If atomically is set, their files only change at the end.
func (s *segment) reindex(atomically bool) (reindexing, error) {
	idx := s.newIndexes()
	idx.offsets.hold, idx.times.hold = atomically, atomically
	if !atomically {
		if err := s.resetIndexFiles(idx); err != nil {
			return reindexing{}, err
		}
	}
	s.idx = idx
	return reindexing{s, s.owner.IndexInterval()}, nil
}

// reindexFrom keeps the valid entries below the recovery point, and returns the first batch to add.
// ok is false if there are none.
func (s *segment) reindexFrom(recoveryPoint kafka.Offset) (_ reindexing, at batchPlace, ok bool, err error) {
	idx := s.newIndexes()
	if at, ok, err = s.soundPrefix(idx, recoveryPoint); err == nil && ok {
		s.idx = idx
	}
	return reindexing{s, s.owner.IndexInterval()}, at, ok, err
}

// aborted returns the transaction index as reindexFrom has found it.
func (r reindexing) aborted() []logfile.AbortedEntry { return r.seg.idx.aborted }

// add adds the batch at pos.
func (r reindexing) add(pos int64, b *record.Facts) error {
	return r.seg.idx.add(r.seg.base, pos, b.Size, b.LastOffset, b.MaxTimestamp, r.interval)
}

// finish writes all three indexes. trusted is set if the next start may trust the transaction
// index.
func (r reindexing) finish(aborted []logfile.AbortedEntry, trusted bool) (err error) {
	s := r.seg
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.idx.endTimes(s.base); err != nil {
		return err
	}
	if s.idx.offsets.hold {
		err = errors.Join(s.idx.offsets.replace(s.owner.FS()), s.idx.times.replace(s.owner.FS()))
	} else {
		err = errors.Join(s.idx.offsets.write(), s.idx.times.write())
		s.indexUnsynced.Store(true)
	}
	if err != nil {
		return fmt.Errorf("recover the index of %s: %w", s.log.Path(), err)
	}
	// Write the transaction index last. If a corrupt one caused this recovery, it will cause the
	// next one, too, until the recovery is complete. If the next start may trust the index, it is
	// replaced atomically.
	if err := s.writeAbortedLocked(aborted, trusted); err != nil {
		return fmt.Errorf("recover the transaction index of %s: %w", s.log.Path(), err)
	}
	return nil
}

// recovered notes that recovery has verified the batches from pos to the end.
func (s *segment) recovered(pos int64) {
	s.verifyBelow(pos)
	s.checked.Store(true)
}

// findEnd reads the last batches, and sets the segment's end, to at least the offset named. confirm
// may refuse the end of the batches.
func (s *segment) findEnd(named kafka.Offset, confirm func(end kafka.Offset) error) (kafka.Offset, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.openIndexesLocked(); err != nil {
		return 0, err
	}
	end, err := s.endLocked(s.size())
	if err == nil {
		err = confirm(end)
	}
	if err != nil {
		s.idx = nil
		return 0, err
	}
	s.checked.Store(end >= named) // otherwise records are missing, and checkEnd reports that
	end = max(end, named)
	s.setEnd(end, s.size())
	return end, nil
}

// recoverEmpty recovers an empty last segment without reading it. On a node with many partitions,
// most have one. Its indexes must be empty as well, which they usually are, and are loaded on first
// use, as after a clean shutdown.
func (s *segment) recoverEmpty() error {
	for _, suffix := range [...]string{logfile.IndexSuffix, logfile.TimeIndexSuffix} {
		name := s.path(suffix)
		size, err := sizeOrCreate(s.owner, name)
		if err == nil && size > 0 {
			err = s.emptyFile(name)
		}
		if err != nil {
			return err
		}
	}
	s.indexUnsynced.Store(true) // the truncation may not be durable yet
	return nil
}

func (s *segment) emptyFile(name string) error {
	f, err := s.owner.FS().Open(name, vfs.ReadWrite)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(0), f.Close())
}

// soundPrefix loads the valid prefix of a segment's indexes below the recovery point and drops the
// rest, returning the batch at which recovery starts. The index entry of that batch is also
// dropped.
func (s *segment) soundPrefix(idx *indexes, recoveryPoint kafka.Offset) (at batchPlace, ok bool, err error) {
	size := s.size()
	var prev logfile.OffsetEntry
	n, err := idx.offsets.sound(func(b []byte) bool {
		e := logfile.DecodeOffsetEntry(b)
		good := e.Relative > prev.Relative && e.Position > prev.Position && int64(e.Position) < size && s.base+int64(e.Relative) < recoveryPoint
		prev = e
		return good
	})
	if err != nil {
		return at, false, err
	}
	f, err := s.log.Use()
	if err != nil {
		return at, false, err
	}
	defer s.log.Release()
	// After a power failure, index entries may be ahead of the .log. However, only a few of them
	// can be below the recovery point.
	for tries := 0; ; tries++ {
		if n == 0 || tries == 16 {
			return at, false, nil
		}
		if at, ok, err = s.batchAt(&idx.offsets, n-1, f); err != nil {
			return at, false, err
		}
		if ok {
			break
		}
		n--
	}
	idx.offsets.count, idx.offsets.stored = n, n
	for {
		behind, err := s.soundTimes(idx, at, f)
		if err != nil {
			return at, false, err
		}
		if behind < 0 {
			break
		}
		// The time index lacks timestamps after this entry, so start there. If that is no step
		// back, the batch or the index is damaged.
		if behind == 0 || behind >= idx.offsets.count {
			return at, false, nil
		}
		if at, ok, err = s.batchAt(&idx.offsets, behind-1, f); err != nil || !ok {
			return at, false, err
		}
		idx.offsets.count, idx.offsets.stored = behind, behind
	}
	// Reading the batch adds its entry again.
	if err := idx.offsets.shorten(idx.offsets.count - 1); err != nil {
		return at, false, err
	}
	if err := idx.times.shorten(idx.times.count); err != nil {
		return at, false, err
	}
	idx.bytesSinceEntry = s.owner.IndexInterval() + 1
	if err := s.firstTimestampLocked(idx); err != nil {
		return at, false, err
	}
	return at, true, s.loadTxnIndexLocked(idx)
}

// batchAt reads the batch header that entry i of the offset index points to. ok is false if the
// header doesn't match the entry.
func (s *segment) batchAt(offsets *entryFile, i int, f vfs.File) (at batchPlace, ok bool, err error) {
	count := offsets.count
	offsets.count = i + 1
	buf, err := offsets.at(i)
	offsets.count = count
	if err != nil {
		return at, false, err
	}
	e := logfile.DecodeOffsetEntry(buf[:])
	scan := scanHeaders(f, int64(e.Position), s.size())
	defer scan.close()
	h, pos, size, ok, err := scan.next()
	var c *logfile.CorruptError
	if err != nil && !errors.As(err, &c) {
		return at, false, err
	}
	if err != nil || !ok || h.LastOffset() != s.base+int64(e.Relative) {
		return at, false, nil
	}
	return batchPlace{pos: pos, size: size, base: h.BaseOffset(), last: h.LastOffset(), epoch: h.PartitionLeaderEpoch()}, true, nil
}

// soundTimes loads the time index up to the batch at, which belongs to the last entry of the offset
// index. It then checks whether batches after the last time entry have a larger timestamp. If none
// does, the time index is complete and behind is -1. Otherwise behind is the number of offset index
// entries it covers.
func (s *segment) soundTimes(idx *indexes, at batchPlace, f vfs.File) (behind int, err error) {
	prev := logfile.TimeEntry{Timestamp: record.NoTimestamp}
	last := prev
	n, err := idx.times.sound(func(b []byte) bool {
		e := logfile.DecodeTimeEntry(b)
		good := e.Timestamp > prev.Timestamp && e.Relative >= prev.Relative && s.base+int64(e.Relative) <= at.last
		prev = e
		if good {
			last = e
		}
		return good
	})
	if err != nil {
		return 0, err
	}
	idx.times.count, idx.times.stored = n, n
	idx.lastTimeEntry = last
	idx.maxTimestamp, idx.maxTimestampOffset = last.Timestamp, s.base
	var pos int64
	if n > 0 {
		idx.maxTimestampOffset = s.base + int64(last.Relative)
		floor, err := idx.offsetFloor(s.base, idx.maxTimestampOffset)
		if err != nil {
			return 0, err
		}
		pos = int64(floor.Position)
	}
	scan := scanHeaders(f, pos, min(at.pos+int64(at.size), s.size()))
	defer scan.close()
	for {
		h, _, _, ok, err := scan.next()
		if err != nil {
			return 0, err
		}
		if !ok {
			return -1, nil
		}
		if h.MaxTimestamp() <= last.Timestamp {
			continue
		}
		_, i, err := idx.offsets.find(func(e []byte) bool { return int64(logfile.DecodeOffsetEntry(e).Position) <= pos })
		return i + 1, err
	}
}
