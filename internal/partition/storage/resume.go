package storage

import (
	"errors"
	"fmt"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Recovery can start in the middle of a segment because everything below the recovery point is
// synced. If recovery read all of it again, a restart after a kill would take longer with larger
// segments, even if little was written since. However, recovery needs some state from below the
// recovery point:
//
//   - The indexes. The indexes of an active segment aren't synced together with its .log, so a
//     power failure may have lost any of their blocks. A lost block contains zeros, or the file is
//     too short. All entries before the first one that is out of order are valid. The last of them
//     must point to its batch, and the time index must cover all timestamps up to there. Old
//     entries can't reappear, because an index that was truncated is synced before the recovery
//     point advances (segment.indexUnsynced).
//   - The producer state. It is restored from the newest snapshot and the headers of the batches
//     after it.
//   - The aborted transactions. The transaction index is synced with the .log
//     (indexes.txnsUnsynced).
//
// If any of that is invalid or missing, the whole segment is read.

// recoveryStart is the position in a segment where recovery starts, with the state before it.
type recoveryStart struct {
	idx     *indexes
	pos     int64        // position of the first batch to read
	next    kafka.Offset // base offset of that batch, or of the segment
	ps      *producers   // state at ps.end; earlier batches don't change it
	aborted []abortedEntry
}

// startWhole returns the recoveryStart for reading the whole segment.
func (l *opening) startWhole(i int, below bool) (recoveryStart, error) {
	s := l.segments[i]
	ps, err := l.producersAtLocked(l.segments[:i], s.base, l.now, false, &l.found)
	if err != nil {
		return recoveryStart{}, err
	}
	ps.end = max(ps.end, s.base)
	idx := l.newIndexes(s)
	idx.offsets.hold, idx.times.hold = below, below
	if !below {
		if err := l.resetIndexFiles(idx); err != nil {
			return recoveryStart{}, fmt.Errorf("recover %s: %w", s.log.path(), err)
		}
	}
	return recoveryStart{idx: idx, next: s.base, ps: ps}, nil
}

// resume finds the last position below the recovery point where recovery can start, using the
// segment's own files. ok is false if there is none.
func (l *opening) resume(i int) (from recoveryStart, ok bool, err error) {
	s := l.segments[i]
	s.mu.Lock()
	idx := l.newIndexes(s)
	at, ok, err := l.soundPrefix(s, idx, l.recoveryPoint)
	if err == nil && ok {
		s.idx = idx
	}
	s.mu.Unlock()
	var c *CorruptError
	if err != nil && (errors.As(err, &c) || isNotExist(err)) {
		return from, false, nil // read the whole segment
	}
	if err != nil || !ok {
		return from, false, err
	}
	// A snapshot inside the segment is removed after the recovery. The next recovery must arrive at
	// the same state without it. Therefore use it only if there is also a valid snapshot at the
	// start of the segment, or if the segment starts at offset 0.
	last, based := at.base, s.base == 0
	for i := len(l.snapshots) - 1; i >= 0 && l.snapshots[i] >= s.base; i-- {
		offset := l.snapshots[i]
		if offset > l.recoveryPoint {
			continue
		}
		_, err := l.readSnapshot(offset)
		switch {
		case offset == s.base && err != nil:
			return from, false, nil
		case offset == s.base:
			based = true
		case offset > last && err == nil:
			last = offset
		}
	}
	if !based {
		last = at.base
		if err := l.dropSnapshotsLocked(func(offset kafka.Offset) bool { return offset > s.base }); err != nil {
			return from, false, err
		}
	}
	s.unverified.Store(true) // the checksums there haven't been verified yet
	ps, err := l.producersAtLocked(l.segments[:i+1], last, l.now, false, &l.found)
	if err != nil && errors.As(err, &c) {
		return from, false, nil
	}
	if err != nil {
		return from, false, err
	}
	from = recoveryStart{idx: idx, pos: at.pos, next: at.base, ps: ps}
	for _, e := range idx.aborted {
		if e.lastOffset <= e.firstOffset { // a lost block contains zeros
			return from, false, nil
		}
		if e.lastOffset < ps.end {
			from.aborted = append(from.aborted, e)
		}
	}
	return from, true, nil
}

// soundPrefix loads the valid prefix of a segment's indexes below the recovery point and drops the
// rest, returning the batch at which recovery starts. The index entry of that batch is also
// dropped.
func (l *Log) soundPrefix(s *segment, idx *indexes, recoveryPoint kafka.Offset) (at batchPlace, ok bool, err error) {
	size := s.size()
	var prev offsetEntry
	n, err := idx.offsets.sound(func(b []byte) bool {
		e := decodeOffsetEntry(b)
		good := e.relative > prev.relative && e.position > prev.position && int64(e.position) < size && s.base+int64(e.relative) < recoveryPoint
		prev = e
		return good
	})
	if err != nil {
		return at, false, err
	}
	f, err := s.log.use()
	if err != nil {
		return at, false, err
	}
	defer s.log.release()
	// After a power failure, index entries may be ahead of the .log. However, only a few of them
	// can be below the recovery point.
	for tries := 0; ; tries++ {
		if n == 0 || tries == 16 {
			return at, false, nil
		}
		if at, ok, err = l.batchAt(s, &idx.offsets, n-1, f); err != nil {
			return at, false, err
		}
		if ok {
			break
		}
		n--
	}
	idx.offsets.count, idx.offsets.stored = n, n
	for {
		behind, err := l.soundTimes(s, idx, at, f)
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
		if at, ok, err = l.batchAt(s, &idx.offsets, behind-1, f); err != nil || !ok {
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
	idx.bytesSinceEntry = int(l.config.Load().IndexIntervalBytes) + 1
	if err := l.firstTimestampLocked(s, idx); err != nil {
		return at, false, err
	}
	return at, true, l.loadTxnIndexLocked(s, idx)
}

// batchAt reads the batch header that entry i of the offset index points to. ok is false if the
// header doesn't match the entry.
func (l *Log) batchAt(s *segment, offsets *entryFile, i int, f vfs.File) (at batchPlace, ok bool, err error) {
	count := offsets.count
	offsets.count = i + 1
	buf, err := offsets.at(i)
	offsets.count = count
	if err != nil {
		return at, false, err
	}
	e := decodeOffsetEntry(buf[:])
	scan := scanHeaders(f, int64(e.position), s.size())
	defer scan.close()
	h, pos, size, ok, err := scan.next()
	var c *CorruptError
	if err != nil && !errors.As(err, &c) {
		return at, false, err
	}
	if err != nil || !ok || h.LastOffset() != s.base+int64(e.relative) {
		return at, false, nil
	}
	return batchPlace{pos: pos, size: size, base: h.BaseOffset(), last: h.LastOffset(), epoch: h.PartitionLeaderEpoch()}, true, nil
}

// soundTimes loads the time index up to the batch at, which belongs to the last entry of the offset
// index. It then checks whether batches after the last time entry have a larger timestamp. If none
// does, the time index is complete and behind is -1. Otherwise behind is the number of offset index
// entries it covers.
func (l *Log) soundTimes(s *segment, idx *indexes, at batchPlace, f vfs.File) (behind int, err error) {
	prev := timeEntry{timestamp: record.NoTimestamp}
	last := prev
	n, err := idx.times.sound(func(b []byte) bool {
		e := decodeTimeEntry(b)
		good := e.timestamp > prev.timestamp && e.relative >= prev.relative && s.base+int64(e.relative) <= at.last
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
	idx.maxTimestamp, idx.maxTimestampOffset = last.timestamp, s.base
	var pos int64
	if n > 0 {
		idx.maxTimestampOffset = s.base + int64(last.relative)
		floor, err := idx.offsetFloor(s.base, idx.maxTimestampOffset)
		if err != nil {
			return 0, err
		}
		pos = int64(floor.position)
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
		if h.MaxTimestamp() <= last.timestamp {
			continue
		}
		_, i, err := idx.offsets.find(func(e []byte) bool { return int64(decodeOffsetEntry(e).position) <= pos })
		return i + 1, err
	}
}

// sound returns the length of the valid prefix of an index file, in entries. It stops at the first
// entry for which good returns false and doesn't modify e.
func (e *entryFile) sound(good func(entry []byte) bool) (n int, err error) {
	f, err := e.file.use()
	if err != nil {
		return 0, err
	}
	defer e.file.release()
	pooled := chunks.Get().(*[]byte)
	defer chunks.Put(pooled)
	buf := (*pooled)[:len(*pooled)/e.width*e.width]
	for off := int64(0); ; {
		m, err := f.ReadAt(buf, off)
		if err != nil && err != io.EOF {
			return 0, err
		}
		for b := buf[:m]; len(b) >= e.width; b = b[e.width:] {
			if !good(b[:e.width]) {
				return n, nil
			}
			n++
		}
		if m < len(buf) {
			return n, nil
		}
		off += int64(m)
	}
}

// shorten truncates the file to its first n entries.
func (e *entryFile) shorten(n int) error {
	e.count, e.stored, e.tail = n, n, nil
	f, err := e.file.use()
	if err != nil {
		return err
	}
	defer e.file.release()
	return f.Truncate(int64(n) * int64(e.width))
}
