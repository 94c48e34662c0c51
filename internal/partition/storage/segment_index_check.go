package storage

import (
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// matchesEntry reports whether the batch with header h may have an index entry with this offset.
// Older followers of Kafka index the last offset of a whole fetch, so the batch may be lower.
func (s *segment) matchesEntry(h record.Batch, indexed kafka.Offset) bool {
	return h.BaseOffset() >= s.base && h.LastOffset() <= indexed && h.LastOffsetDelta() >= 0
}

// confirms reports whether the batch at an entry's position matches the entry.
func (s *segment) confirms(f vfs.File, e logfile.OffsetEntry) (bool, error) {
	scan := scanHeaders(f, int64(e.Position), s.size())
	defer scan.close()
	h, _, _, ok, err := scan.next()
	return ok && s.matchesEntry(h, s.base+int64(e.Relative)), logfile.UnlessCorrupt(err)
}

// seek returns the position of a batch before which all batches end below offset.
func (s *segment) seek(offset kafka.Offset) (int64, error) {
	f, err := s.log.Use()
	if err != nil {
		return 0, err
	}
	defer s.log.Release()
	// An append adds its entry before its batch is visible.
	for offset = min(offset, s.next()-1); ; {
		var e logfile.OffsetEntry
		s.mu.Lock()
		if err = s.openIndexesLocked(); err == nil {
			e, err = s.idx.offsetFloor(s.base, offset)
		}
		s.mu.Unlock()
		if err != nil || e.Position == 0 {
			return 0, err
		}
		if s.damages().at(int64(e.Position)) == nil {
			if right, err := s.confirms(f, e); right || err != nil {
				return int64(e.Position), err
			}
			s.owner.Suspect(s.base)
		}
		offset = s.base + int64(e.Relative) - 1
	}
}

// seekTime returns an offset below which no record of the segment is newer than timestamp.
func (s *segment) seekTime(timestamp int64) (kafka.Offset, error) {
	var e logfile.TimeEntry
	var found bool
	s.mu.Lock()
	err := s.openIndexesLocked()
	if err == nil {
		e, found, err = s.idx.timeFloor(timestamp)
	}
	s.mu.Unlock()
	if err != nil || !found {
		return s.base, err
	}
	offset, right := s.base+int64(e.Relative), false
	pos, err := s.seek(offset)
	if err == nil {
		err = eachHeader(s, pos, func(h record.Batch, _ int64, _ func() bool) bool {
			right = h.LastOffset() >= offset && h.MaxTimestamp() == e.Timestamp
			return h.LastOffset() < offset
		})
	}
	if right || s.damages() != nil { // the search must not fail at damage far before its result
		return offset, err
	}
	s.owner.Suspect(s.base)
	return s.base, err
}

// indexCheck compares the index files of a segment with its batches.
type indexCheck struct {
	base           kafka.Offset
	offsets, times []byte // the entries that no batch has reached yet
	indexed        int64  // the last offset entry's relative offset
	largest        int64  // of the timestamps so far
	fault          string
}

// newIndexCheck reads the index files. One that is missing is rebuilt when it is needed.
func (s *segment) newIndexCheck() indexCheck {
	c := indexCheck{base: s.base, indexed: -1, largest: record.NoTimestamp}
	s.mu.Lock()
	stale := s.idx != nil && (s.idx.offsets.stale || s.idx.times.stale)
	s.mu.Unlock()
	read := func(suffix string, width int) []byte {
		b, _ := s.owner.FS().ReadFile(s.path(suffix), math.MaxInt32)
		n := len(b)
		for n > 0 && b[n-1] == 0 { // Kafka preallocates its indexes
			n--
		}
		return b[:min(n+width-1, len(b))/width*width]
	}
	if !stale {
		c.offsets, c.times = read(logfile.IndexSuffix, logfile.OffsetEntrySize), read(logfile.TimeIndexSuffix, logfile.TimeEntrySize)
	}
	return c
}

// add checks the entries of the next batch.
func (c *indexCheck) add(b *placed) {
	last := b.next - 1 - c.base
	for ; c.fault == "" && len(c.offsets) > 0; c.offsets = c.offsets[logfile.OffsetEntrySize:] {
		e := logfile.DecodeOffsetEntry(c.offsets)
		if int64(e.Position) > b.pos {
			break
		}
		if int64(e.Position) < b.pos || int64(e.Relative) < last || int64(e.Relative) <= c.indexed {
			c.wrongOffset(e)
		}
		c.indexed = int64(e.Relative)
	}
	c.largest = max(c.largest, b.timestamp)
	for ; c.fault == "" && len(c.times) > 0; c.times = c.times[logfile.TimeEntrySize:] {
		e := logfile.DecodeTimeEntry(c.times)
		if int64(e.Relative) > last {
			break
		}
		if e.Timestamp != c.largest {
			c.wrongTime(e)
		}
	}
}

// finish returns what is wrong, or "". The batches end at the offset end. Entries beyond that may
// belong to later appends.
func (c *indexCheck) finish(end kafka.Offset) string {
	for ; c.fault == "" && len(c.offsets) > 0; c.offsets = c.offsets[logfile.OffsetEntrySize:] {
		if e := logfile.DecodeOffsetEntry(c.offsets); c.base+int64(e.Relative) < end {
			c.wrongOffset(e)
		}
	}
	for ; c.fault == "" && len(c.times) > 0; c.times = c.times[logfile.TimeEntrySize:] {
		if e := logfile.DecodeTimeEntry(c.times); c.base+int64(e.Relative) < end {
			c.wrongTime(e)
		}
	}
	return c.fault
}

func (c *indexCheck) wrongOffset(e logfile.OffsetEntry) {
	c.fault = fmt.Sprintf("the offset index has position %d for offset %d", e.Position, c.base+int64(e.Relative))
}

func (c *indexCheck) wrongTime(e logfile.TimeEntry) {
	c.fault = fmt.Sprintf("the time index has timestamp %d for offset %d", e.Timestamp, c.base+int64(e.Relative))
}

// indexedPositions returns the offset index by position, as far as it can be read. It checks
// nothing.
func (s *segment) indexedPositions() map[int64]kafka.Offset {
	b, _ := s.owner.FS().ReadFile(s.path(logfile.IndexSuffix), math.MaxInt32) // the survey works without it
	b = b[:len(b)/logfile.OffsetEntrySize*logfile.OffsetEntrySize]
	s.mu.Lock()
	if x := s.idx; x != nil {
		b = append(b, x.offsets.tail...)
	}
	s.mu.Unlock()
	index := map[int64]kafka.Offset{}
	for raw := range slices.Chunk(b, logfile.OffsetEntrySize) {
		if e := logfile.DecodeOffsetEntry(raw); e.Position > 0 {
			index[int64(e.Position)] = s.base + int64(e.Relative)
		}
	}
	return index
}

// rebuildIndexes replaces the offset index and the time index, unless the segment is gone.
func (s *segment) rebuildIndexes() (rebuilt bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone {
		return false, nil
	}
	idx := s.newIndexes()
	if err := s.rebuildIndexesLocked(idx); err != nil {
		return false, err
	}
	if old := s.idx; old != nil {
		idx.txnsUnsynced = old.txnsUnsynced
		_ = old.close(ErrClosed) // the files were replaced, or are open again
	}
	s.idx = idx
	return true, nil
}
