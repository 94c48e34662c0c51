package mirror

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Log is a partition of either cluster at one moment. It must be looked at after the positions,
// syncs and commits that are compared with it, or they would seem to lie beyond its end.
type Log struct {
	Reader
	ID    kafka.TopicID
	Epoch int32 // of the leader, or -1
	// End is the high watermark. Stable is the offset up to which the mirror's readers get.
	Start, Stable, End kafka.Offset
	Compacted          bool
	// Retained is the timestamp from which retention deletes nothing, or 0 if none is known.
	Retained int64
}

// Reader answers questions about a partition. Package mirrorloop asks a cluster, and the model
// looks into its memory.
type Reader interface {
	// Read returns some records from an offset onward, without markers, and a higher offset at
	// which the next call continues.
	Read(from kafka.Offset) (entries []Entry, next kafka.Offset, err error)
	// At returns the record at an offset, even if it is aborted or a marker. It returns nil if
	// compaction has left nothing there.
	At(offset kafka.Offset) (*Entry, error)
	// EpochEnd returns the offset at which a leader epoch ends, or -1 if the leader doesn't know.
	EpochEnd(epoch int32) (kafka.Offset, error)
}

var (
	// ErrUnreadable is wrapped by errors of Read that waiting won't cure: damage, or no permission.
	ErrUnreadable = errors.New("the records can't be read")
	// ErrDamaged is the first of those two cases.
	ErrDamaged = fmt.Errorf("%w, because a batch is damaged", ErrUnreadable)
)

// Entry describes a record well enough to recognize it on the other cluster.
type Entry struct {
	Offset   kafka.Offset
	Epoch    int32
	Producer int64 // or -1
	// Key is a hash of the key, and Content one of the key, the value and the headers.
	Key, Content             uint64
	Timestamp                int64
	Size                     int
	LogAppendTime, Tombstone bool
}

// Survives returns how much is left of the log before an offset that was seen in a leader epoch.
func (l *Log) Survives(offset kafka.Offset, epoch int32) (kafka.Offset, error) {
	if epoch < 0 || epoch == l.Epoch {
		return min(offset, l.End), nil
	}
	end, err := l.EpochEnd(epoch)
	switch {
	case end >= 0:
		offset = min(offset, end)
	case l.Epoch >= 0 && epoch > l.Epoch: // the epoch belongs to an earlier topic
		offset = 0
	}
	return min(offset, l.End), err
}

// resumes returns where a consumer with this commit continues (KIP-320). Beyond the end it would
// reset its offset, so nothing counts as read.
func (l *Log) resumes(c Commit) (kafka.Offset, error) {
	if c.Epoch < 0 && c.Offset > l.End {
		return 0, nil
	}
	return l.Survives(c.Offset, c.Epoch)
}

// scanner reads a range of a log record by record.
type scanner struct {
	Entry     // the current record
	err       error
	log       *Log
	fetched   []Entry
	from, end kafka.Offset
}

func (l *Log) scan(from, end kafka.Offset) *scanner {
	return &scanner{log: l, from: max(from, l.Start), end: min(end, l.Stable)}
}

// next returns false at the end, and after an error.
func (s *scanner) next() bool {
	for len(s.fetched) == 0 && s.from < s.end && s.err == nil {
		s.fetched, s.from, s.err = s.log.Read(s.from)
	}
	if len(s.fetched) == 0 || s.fetched[0].Offset >= s.end {
		return false
	}
	s.Entry, s.fetched = s.fetched[0], s.fetched[1:]
	return true
}

// lastBefore returns the last record before an offset. Its offset is -1 if there is none.
func (l *Log) lastBefore(end kafka.Offset) (last Entry, err error) {
	last.Offset, end = -1, min(end, l.End)
	for step := kafka.Offset(8); last.Offset < 0 && err == nil && end > l.Start; step *= 4 {
		s := l.scan(end-step, end)
		for s.next() {
			last = s.Entry
		}
		end, err = end-step, s.err
	}
	return last, err
}

// windowBefore returns window, or fewer offsets if the records before end are large. All partitions
// are adopted at once, and none is copied meanwhile.
func (l *Log) windowBefore(end kafka.Offset) (kafka.Offset, error) {
	const samples, most = 8, 16 << 20 // records and bytes; both are guesses
	s, size := l.scan(end-samples, end), int64(1)
	for s.next() {
		size += int64(s.Size)
	}
	return min(max(most*samples/size, samples), window), unlessUnreadable(s.err)
}

// bisect returns an offset, not before from, near which the records reach a timestamp. It is only
// a hint, because timestamps need not ascend.
func (l *Log) bisect(from kafka.Offset, timestamp int64) (kafka.Offset, error) {
	for end := l.Stable; end-from > window; {
		middle := from + (end-from)/2
		switch s := l.scan(middle, end); {
		case s.next() && s.Timestamp < timestamp:
			from = s.Offset
		case s.err != nil:
			return 0, s.err
		default:
			end = middle
		}
	}
	return from, nil
}

// countLimit is the number of records in a partition up to which a count is exact.
const countLimit = 100000

// count counts the records in a range. After about limit records, it counts offsets.
func (l *Log) count(from, end kafka.Offset, limit int64) (n int64, err error) {
	s := l.scan(from, end)
	for s.next() {
		n++
		if n >= limit && len(s.fetched) == 0 {
			return n + max(s.end-s.from, 0), nil
		}
	}
	return n, s.err
}

// fingerprint is the same for a record and its copy.
type fingerprint struct {
	content   uint64
	timestamp int64
}

// fingerprints returns the one of a copied record, or both that the copy of an original can have:
// a copy with LogAppendTime has lost its timestamp.
func (e Entry) fingerprints(side Side) []fingerprint {
	both := []fingerprint{{e.Content, e.Timestamp}, {e.Content, math.MinInt64}}
	switch {
	case side == Upstream:
		return both
	case e.LogAppendTime:
		return both[1:]
	}
	return both[:1]
}

func (e Entry) isCopyOf(original Entry) bool {
	return e.Content == original.Content && (e.LogAppendTime || e.Timestamp == original.Timestamp)
}

// search looks for records of one side on the other side.
type search struct {
	side   Side
	wanted []Entry
	found  []kafka.Offset // for each wanted record its offset on the other side, or -1
	left   int
	index  map[fingerprint][]int
}

func newSearch(side Side, wanted []Entry) *search {
	s := &search{side, wanted, slices.Repeat([]kafka.Offset{-1}, len(wanted)), len(wanted), make(map[fingerprint][]int)}
	for i, e := range wanted {
		for _, f := range e.fingerprints(side) {
			s.index[f] = append(s.index[f], i)
		}
	}
	return s
}

// offer reports whether a record of the other side is a wanted one. An original may have many
// copies, but each original needs a copy of its own.
func (s *search) offer(e Entry) (hit bool) {
	for _, f := range e.fingerprints(1 - s.side) {
		for len(s.index[f]) > 0 && (!hit || s.side == Downstream) {
			i := s.index[f][0]
			s.index[f] = s.index[f][1:]
			if s.found[i] < 0 {
				s.found[i], s.left, hit = e.Offset, s.left-1, true
			}
		}
	}
	return hit
}
