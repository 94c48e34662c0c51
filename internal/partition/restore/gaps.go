package restore

// A gap in another replica's compacted log may be damage. If the length of a segment's first batch
// reaches past the end of the file, Kafka goes on to the next segment without an error. So Replace
// compares the new batches with the intact old ones, and needs a reason for each one that is gone:
//
//   - a record was aborted, has no key, or is followed by another with its key;
//   - a tombstone has no older record of its key among the new batches;
//   - a marker has no batch of its transaction among them.
//
// A record may also be gone because of a tombstone in the damaged range, which has expired there.
// Nothing can prove that. The segment with such a record is kept in an .aside file.

import (
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/producer"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/partition/siphash"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
)

// ErrUnproven is returned by Replace if only the damaged batches could explain a gap.
var ErrUnproven = errors.New("a damaged batch here may have deleted it")

// ErrUnfit is returned by Replace if the batches contradict this log.
var ErrUnfit = errors.New("it doesn't fit this log")

func unfit(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrUnfit, fmt.Sprintf(format, args...))
}

// maxLacking limits the memory of a gapCheck to about 100 MB. The segments with further records
// are kept aside without a check.
const maxLacking = 1 << 20

// gapCheck compares a log with the batches that are to replace its beginning.
type gapCheck struct {
	rw     *storage.Rewrite
	start  kafka.Offset
	damage []segment.Damage
	txns   *producer.Outcomes

	pull func() (record.Batch, error, bool)
	stop func()
	own  record.Batch // the next intact batch of the log, or nil
	held kafka.Offset // the last offset of the new batches so far
	// records is the number of records in the last of the new batches.
	records int32
	// strict is set if only other replicas have compacted the log. No reason counts then.
	strict bool

	lacking map[[2]uint64]lackingRecord // by the hash of the key; no later record has it so far
	open    map[kafka.ProducerID]bool   // has a transaction in the new batches, but no marker yet
	unknown int64                       // damaged offsets without a record in the new batches
	keep    map[*segment.Segment]bool   // to be kept aside
}

type lackingRecord struct {
	offset    kafka.Offset
	tombstone bool
}

// newGapCheck returns a gapCheck. The caller must call its stop.
func newGapCheck(l *storage.Log, rw *storage.Rewrite) (*gapCheck, error) {
	g := &gapCheck{
		rw: rw, start: l.LocalStartOffset(), damage: l.Damage(), held: kafka.NoOffset, strict: !l.Compacted(),
		lacking: map[[2]uint64]lackingRecord{}, open: map[kafka.ProducerID]bool{}, keep: map[*segment.Segment]bool{},
	}
	var aborted []logfile.AbortedEntry
	for _, s := range rw.Segments(0, math.MaxInt64) {
		entries, err := s.AbortedFrom(s.Base)
		if s.Damages() != nil { // its index may have been removed with it
			err = logfile.UnlessNotExist(err)
		}
		if err != nil {
			return nil, err
		}
		aborted = append(aborted, entries...)
	}
	for _, d := range g.damage {
		g.unknown += d.End - d.First
	}
	g.txns = producer.NewOutcomes(aborted)
	g.pull, g.stop = iter.Pull2(func(yield func(record.Batch, error) bool) {
		for _, s := range rw.Segments(0, math.MaxInt64) {
			err := eachIntact(s, func(b record.Batch) bool { return yield(b, nil) })
			if errors.Is(err, errEnough) {
				return
			} else if err != nil {
				rw.Suspect(err)
				yield(nil, err)
				return
			}
		}
	})
	return g, nil
}

var errEnough = errors.New("the caller needs no more batches")

// eachIntact calls f for the batches of a segment outside its known damage.
func eachIntact(s *segment.Segment, f func(record.Batch) bool) error {
	ds := s.Damages()
	fills := make([]Fill, len(ds))
	for i := range fills {
		fills[i] = func(func(record.Batch) error) error { return nil }
	}
	return splice(s, ds, fills, func(b record.Batch) error {
		if err := b.Check(); err != nil {
			return &logfile.CorruptError{File: s.File.Path(), Reason: fmt.Sprintf("batch at offset %d: %v", b.BaseOffset(), err)}
		}
		if !f(b) {
			return errEnough
		}
		return nil
	}, func(int) error { return nil })
}

// add takes the next of the new batches.
func (g *gapCheck) add(b record.Batch) error {
	first, err := b.FirstOffset()
	if err == nil {
		err = g.advance(first)
	}
	if err != nil {
		return err
	}
	if g.held, g.records = b.LastOffset(), b.Count(); b.Control() {
		delete(g.open, b.ProducerID())
	} else if b.Transactional() && b.Count() > 0 {
		g.open[b.ProducerID()] = true
	}
	return g.eachKey(b, func(key [2]uint64, r *record.Record) {
		delete(g.lacking, key)
		for _, d := range g.damage {
			if d.First <= r.Offset && r.Offset < d.End {
				g.unknown--
			}
		}
	})
}

// advance reads the log's own batches that end below an offset.
func (g *gapCheck) advance(to kafka.Offset) (err error) {
	for ; ; g.own = nil {
		if g.own == nil {
			if g.own, err, _ = g.pull(); g.own == nil {
				return err
			}
		}
		b := g.own
		if b.LastOffset() >= to {
			return nil
		}
		if g.strict && b.LastOffset() >= g.start && b.Count() > 0 && g.held < math.MaxInt64 && (b.LastOffset() != g.held || b.Count() > g.records) {
			return unfit("it lacks records of the batch at offset %d, and this log isn't compacted", b.BaseOffset())
		}
		if b.Control() && b.LastOffset() > g.held && g.open[b.ProducerID()] {
			return unfit("it lacks the transaction marker at offset %d", b.LastOffset())
		}
		err = g.eachKey(b, func(key [2]uint64, r *record.Record) {
			switch delete(g.lacking, key); {
			case r.Offset <= g.held || r.Offset < g.start:
			case len(g.lacking) < maxLacking:
				g.lacking[key] = lackingRecord{r.Offset, r.Value == nil}
			default:
				g.keep[g.rw.Segments(r.Offset, r.Offset+1)[0]] = true
			}
		})
		if err != nil {
			return err
		}
	}
}

// eachKey calls f for the records of b that have a key and weren't aborted.
func (g *gapCheck) eachKey(b record.Batch, f func(key [2]uint64, r *record.Record)) error {
	if b.Control() || g.txns.Data(b) {
		return nil
	}
	r := record.NewReader(b)
	defer r.Close()
	for r.Next() {
		if rec := r.Record(); rec.Key != nil {
			h1, h2 := siphash.Sum128([2]uint64{}, rec.Key)
			f([2]uint64{h1, h2}, rec)
		}
	}
	return r.Err()
}

// finish returns an error if the new batches, which end at end, lack something. fill passes them
// again. See Replace for unproven.
func (g *gapCheck) finish(end kafka.Offset, fill Fill, unproven bool) error {
	if err := g.advance(end); err != nil {
		return err
	}
	g.held = math.MaxInt64 // the rest of the log stays
	if err := g.advance(math.MaxInt64); err != nil {
		return err
	}
	records, last := int64(0), kafka.NoOffset
	for key, r := range g.lacking {
		if !r.tombstone {
			records, last = records+1, max(last, r.offset)
			g.keep[g.rw.Segments(r.offset, r.offset+1)[0]] = true
			delete(g.lacking, key)
		}
	}
	switch {
	case records == 0:
	case records > g.unknown || last >= g.damage[len(g.damage)-1].End:
		return unfit("it lacks the record at offset %d, which no later one replaces", last)
	case !unproven:
		return fmt.Errorf("it lacks the record at offset %d; %w", last, ErrUnproven)
	}
	if len(g.lacking) == 0 {
		return nil
	}
	g.txns = producer.NewOutcomes(nil) // a clean removes aborted records before any later tombstone
	return fill(func(b record.Batch) (lacks error) {
		err := g.eachKey(b, func(key [2]uint64, r *record.Record) {
			if t, ok := g.lacking[key]; ok && g.start <= r.Offset && r.Offset < t.offset && r.Value != nil {
				lacks = unfit("it lacks the tombstone at offset %d, but has the record at offset %d", t.offset, r.Offset)
			}
		})
		return errors.Join(lacks, err)
	})
}
