package segment

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
)

// Summary is what the indexes know about a whole segment. Timestamps are in ms, or -1.
type Summary struct {
	FirstTimestamp                   int64        // the largest of the first batch
	MaxTimestamp                     int64        // may be too low before LargestTimestamp was called
	MaxTimestampOffset               kafka.Offset // the last offset of the first batch with it
	OffsetIndexBytes, TimeIndexBytes int64
}

// Summary loads the indexes, or rebuilds them, and returns their summary.
func (s *Segment) Summary() (Summary, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.openIndexesLocked(); err != nil {
		return Summary{}, err
	}
	x := s.idx
	return Summary{x.firstTimestamp, x.maxTimestamp, x.maxTimestampOffset, int64(x.offsets.count) * logfile.OffsetEntrySize, int64(x.times.count) * logfile.TimeEntrySize}, nil
}

// Loaded reports whether the indexes are in memory.
func (s *Segment) Loaded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idx != nil
}

// Describe returns the state of a loaded segment as text, so that two ways to reach it can be
// compared.
func (s *Segment) Describe() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.idx
	return fmt.Sprintf("%d bytes to %d; newest %d at %d, first %d %v, last entries %+v %+v, %d since; aborted %v",
		s.Size(), s.Next(), x.maxTimestamp, x.maxTimestampOffset, x.firstTimestamp, x.hasFirst, x.lastOffsetEntry, x.lastTimeEntry, x.bytesSinceEntry, x.aborted)
}

// IndexEntries returns copies of all entries of both indexes. It reads them one by one.
func (s *Segment) IndexEntries() (offsets []logfile.OffsetEntry, times []logfile.TimeEntry, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var raw entry
	err = s.openIndexesLocked()
	for i := 0; err == nil && i < s.idx.offsets.count; i++ {
		raw, err = s.idx.offsets.at(i)
		offsets = append(offsets, logfile.DecodeOffsetEntry(raw[:]))
	}
	for i := 0; err == nil && i < s.idx.times.count; i++ {
		raw, err = s.idx.times.at(i)
		times = append(times, logfile.DecodeTimeEntry(raw[:]))
	}
	return offsets, times, err
}
