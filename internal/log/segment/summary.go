package segment

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// Summary is what the indexes know about a whole segment. Timestamps are in ms, or -1.
type Summary struct {
	FirstTimestamp                   int64        // the largest of the first batch
	MaxTimestamp                     int64        // may be too low, except from CheckedSummary
	MaxTimestampOffset               kafka.Offset // the last offset of the first batch with it
	OffsetIndexBytes, TimeIndexBytes int64
}

// Summary loads the indexes, or rebuilds them, and returns their summary.
func (s *Segment) Summary() (Summary, error) {
	if err := s.openIndexes(); err != nil {
		return Summary{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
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

// IndexEntries returns copies of all entries of both indexes.
func (s *Segment) IndexEntries() (offsets []logfile.OffsetEntry, times []logfile.TimeEntry, err error) {
	var all []byte
	readAll := func(index entryFile) (err error) {
		all, err = index.all()
		return err
	}
	if err := s.lookUp(offsetIndex, readAll); err != nil {
		return nil, nil, err
	}
	for raw := range slices.Chunk(all, logfile.OffsetEntrySize) {
		offsets = append(offsets, logfile.DecodeOffsetEntry(raw))
	}
	if err := s.lookUp(timeIndex, readAll); err != nil {
		return nil, nil, err
	}
	for raw := range slices.Chunk(all, logfile.TimeEntrySize) {
		times = append(times, logfile.DecodeTimeEntry(raw))
	}
	return offsets, times, nil
}
