package archive

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/record"
)

// Hole has the offsets of a log whose batches are in a bad object.
type Hole struct {
	Log       *backup.Log
	From, End kafka.Offset
	Cause     error
}

// Holes returns the holes that are known, by log and offset, with neighbours joined. Only a Read
// finds those in a pack that has the right size.
func (c *Contents) Holes() (joined []Hole) {
	order := make(map[*backup.Log]int, len(c.logs))
	for i, log := range c.logs {
		order[log] = i
	}
	byPlace := func(a, b Hole) int { return cmp.Or(order[a.Log]-order[b.Log], cmp.Compare(a.From, b.From)) }
	for _, h := range slices.SortedFunc(slices.Values(c.holes), byPlace) {
		if n := len(joined) - 1; n >= 0 && joined[n].Log == h.Log && joined[n].End >= h.From {
			joined[n].End = max(joined[n].End, h.End)
		} else {
			joined = append(joined, h)
		}
	}
	return joined
}

// positions follows the portions of some logs, and notes what they leave out.
type positions struct {
	next  map[*backup.Log]kafka.Offset
	holes []Hole
	cause error // the likeliest reason for offsets that no index has
}

var errUnlisted = fmt.Errorf("%w: no index has some offsets", ErrDamaged)

// newPositions begins at the logs' starts, or later if from isn't nil.
func newPositions(logs []*backup.Log, from func(*backup.Log) kafka.Offset) *positions {
	at := &positions{next: make(map[*backup.Log]kafka.Offset, len(logs)), cause: errUnlisted}
	for _, log := range logs {
		at.next[log] = log.Start
		if from != nil {
			at.next[log] = max(log.Start, from(log))
		}
	}
	return at
}

// pass goes beyond a portion. fault is nil if it can be read.
func (at *positions) pass(p portion, fault error) {
	at.skip(p.log, p.From, at.cause)
	if fault != nil {
		at.skip(p.log, p.end(), fault)
	}
	at.next[p.log] = max(at.next[p.log], p.end())
}

func (at *positions) skip(log *backup.Log, to kafka.Offset, cause error) {
	if from := at.next[log]; from < to {
		at.holes, at.next[log] = append(at.holes, Hole{log, from, to, cause}), to
	}
}

func (at *positions) finish(logs []*backup.Log) []Hole {
	for _, log := range logs {
		at.skip(log, log.End, at.cause)
	}
	return at.holes
}

// filler makes a log with holes valid. A hole may have had the marker of any transaction that is
// open before it. Without one, that transaction would stop consumers for ever, or be committed with
// its producer's next. So each gets an abort marker in the hole. If that has too few offsets, the
// producer's next marker becomes an abort marker instead.
type filler struct {
	end      kafka.Offset // of the batches so far
	epoch    kafka.LeaderEpoch
	open     map[kafka.ProducerID]kafka.ProducerEpoch
	unmarked map[kafka.ProducerID]bool // open ones whose marker has not fitted into a hole
}

func newFiller(log *backup.Log) *filler {
	return &filler{end: log.Start, open: map[kafka.ProducerID]kafka.ProducerEpoch{}, unmarked: map[kafka.ProducerID]bool{}}
}

// take notes the next batches, and returns them as they are restored.
func (f *filler) take(batches []byte) []byte {
	edits := len(f.unmarked) > 0
	var edited []byte
	for b, rest, _ := record.Next(batches); b != nil; b, rest, _ = record.Next(rest) {
		f.end, f.epoch = b.NextOffset(), b.PartitionLeaderEpoch()
		producer := b.ProducerID()
		if b.Control() {
			if f.unmarked[producer] {
				b = asAbort(b)
			}
			delete(f.open, producer)
			delete(f.unmarked, producer)
		} else if b.Transactional() {
			f.open[producer] = b.ProducerEpoch()
		}
		if edits {
			edited = append(edited, b...)
		}
	}
	if edits {
		return edited
	}
	return batches
}

func asAbort(marker record.Batch) record.Batch {
	if abort := cutlog.AsAbort(marker); abort != nil {
		return abort
	}
	return marker
}

// abortBefore returns the markers for the hole before an offset.
func (f *filler) abortBefore(offset kafka.Offset, at time.Time) (markers []byte) {
	if f.end >= offset {
		return nil
	}
	for _, producer := range slices.Sorted(maps.Keys(f.open)) {
		if f.end < offset {
			marker := record.MarkerBatch(f.end, f.epoch, at.UnixMilli(), producer, f.open[producer], record.Marker{Type: record.Abort})
			markers = append(markers, f.take(marker)...)
		} else {
			f.unmarked[producer] = true
		}
	}
	return markers
}

// finish fills a hole at the end. An empty batch, as compaction leaves it, keeps the log's end.
func (f *filler) finish(log *backup.Log, at time.Time) []byte {
	batches := f.abortBefore(log.End, at)
	if f.end >= log.End {
		return batches
	}
	o := record.DefaultBatchOptions(log.End - 1)
	o.LeaderEpoch = log.LastEpoch
	b := record.NewBuilder(o)
	b.SetLastOffset(log.End - 1)
	b.SetMaxTimestamp(at.UnixMilli())
	empty, _ := b.Build() // there is nothing to compress
	return append(batches, empty...)
}

// loss is the error for some holes. It has a line for each bad object.
type loss struct {
	error
	topics []string
}

func (l *loss) Unwrap() error { return l.error }

// lossOf returns nil without holes.
func lossOf(holes []Hole) error {
	if len(holes) == 0 {
		return nil
	}
	const named = 5
	causes, needing, affected := map[string]error{}, map[string]map[string]bool{}, map[string]bool{}
	for _, h := range holes {
		text := h.Cause.Error()
		if causes[text] == nil {
			causes[text], needing[text] = h.Cause, map[string]bool{}
		}
		needing[text][h.Log.Topic], affected[h.Log.Topic] = true, true
	}
	var all []error
	for _, text := range slices.Sorted(maps.Keys(causes)) {
		topics := slices.Sorted(maps.Keys(needing[text]))
		if len(topics) > named {
			topics = append(topics[:named], fmt.Sprintf("and %d more", len(topics)-named))
		}
		all = append(all, fmt.Errorf("%w (needed for %s)", causes[text], strings.Join(topics, ", ")))
	}
	return &loss{errors.Join(all...), slices.Sorted(maps.Keys(affected))}
}

// LostTopics returns all topics that need the bad objects in an error of Contents, Read or Verify.
func LostTopics(err error) []string {
	if l, ok := errors.AsType[*loss](err); ok {
		return l.topics
	}
	return nil
}
