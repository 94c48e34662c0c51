package repair

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Replicas describes a damaged log, and the way to the other replicas of its partition.
type Replicas struct {
	Others []kafka.BrokerID // in the order in which to ask them
	// Fetch reads a replica's committed batches from an offset on.
	Fetch func(from kafka.BrokerID, offset kafka.Offset) Answer
	// StartOf returns a replica's log start offset.
	StartOf func(kafka.BrokerID) (kafka.Offset, error)

	Start, HighWatermark kafka.Offset
	Compacted            bool
	Cleaned              kafka.Offset // compaction may have rewritten the batches below it
	EpochAt              func(kafka.Offset) (kafka.LeaderEpoch, bool)
	// Thinned, if not nil, reads the log to find out whether it has copied the work of another
	// replica's cleaner. That happens if it was created after the topic stopped being compacted.
	Thinned func() (bool, error)
}

// Range is a damaged range of the log.
type Range struct {
	Span
	Size int64 // in bytes
	// Missing is set if the range has a gap that NextGap has chosen. Tail is set if it is the end
	// of a file, which may have been cut. No other range can have had more bytes than it has now.
	Missing, Tail bool
	// Absent is set if the range stands for whole segments that are gone.
	Absent bool
	// Bytes returns n of the damaged bytes, or nil if they can't be read.
	Bytes func(at int64, n int) []byte
}

// Span is the offsets from First up to, but not including, End.
type Span struct{ First, End kafka.Offset }

// Verdict says what to do about a Range.
type Verdict int8

// The verdicts.
const (
	Wait    Verdict = iota // a replica that may have the range didn't answer
	Patch                  // replace the range with Plan.Fill
	Replace                // replace the log's beginning (Replicas.Whole), or else patch with any Fill
	Lost                   // no replica has Plan.Lost; Plan.Fill has the rest of the range
)

// Plan is the result of asking the other replicas about a Range.
type Plan struct {
	Verdict Verdict
	Holders []kafka.BrokerID // those that have sent batches of the range
	Lost    []Span
	Why     error // the replicas' answers, for Wait and Lost
	Fill    Fill
	Growth  int64 // how many more bytes than the range Fill has, for Patch
	// Start, if not 0, is an offset in an absent range below which no replica has anything.
	Start kafka.Offset
}

// Fill fetches the batches again, and passes them to add. If it returns an error, the caller must
// discard them.
type Fill func(add func(batch []byte) error) error

// ErrDiffers is returned by a Fill that didn't get the same batches as the plan.
var ErrDiffers = errors.New("the other replica's batches changed in the meantime")

// errHidesGap is for a gap that can't be filled by the rules of gaps.go, because its extent isn't
// known.
var errHidesGap = errors.New("the damaged range has a gap that no other replica has; " + CopyAgain)

// CopyAgain is the advice for a replica that no repair can make whole.
const CopyAgain = "when a whole replica leads, stop this node, move the partition's directory out of its log directory, and start the node"

// ReturnOrRetire is the advice for missing records that a stopped broker may have.
const ReturnOrRetire = "start all brokers of the partition; if one is lost for good, run kafka-cluster.sh unregister for it, and reassign its replica"

// Plan decides how to repair a range.
func (r *Replicas) Plan(d Range) Plan {
	compacted := r.Compacted
	if d.Absent && !compacted && d.End > r.Start {
		// Its records must not come back without their tombstones.
		var err error
		if compacted, err = r.thinned(); err != nil {
			return Plan{Verdict: Wait, Why: err}
		}
	}
	var p Plan
	var size int64
	fill, err := twice(func(add func(Batch) error) (err error) {
		p.Holders, p.Lost, p.Why, err = r.gather(d.Span, add)
		return err
	}, func(b Batch) { size += int64(len(b.Bytes)) })
	// A range that lacks records is smaller than the complete one, unless a cleaner has rewritten
	// it. A batch grows when it gets a delete horizon, or is compressed again.
	sameSize := d.First >= r.Cleaned && size == d.Size
	complete := err == nil && p.Lost == nil
	patch := Plan{Verdict: Patch, Holders: p.Holders, Fill: fill, Growth: size - d.Size}
	if complete && (!compacted && (size <= d.Size || d.Missing) || sameSize || d.End <= r.Start) {
		return patch
	}
	held := r.askHolders(d)
	switch {
	case held.same != nil:
		return Plan{Verdict: Patch, Holders: held.holders, Fill: held.same}
	case complete && !compacted && d.Tail:
		return patch
	case complete && !compacted:
		return Plan{Verdict: Wait, Holders: p.Holders, Why: errHidesGap}
	case d.Absent && held.holders != nil && held.first == nil && !allFinal(held.refusals):
		// Those may have copied the range from a leader that skipped it.
		return Plan{Verdict: Wait, Why: joined(held.refusals)}
	case d.Absent && held.first != nil && allFinal(held.refusals):
		// If no replica is whole, a mixture is still better than a log without the range.
		return Plan{Verdict: Replace, Holders: held.holders, Fill: held.first}
	case compacted && held.holders != nil, d.Absent && held.first != nil:
		return Plan{Verdict: Replace, Holders: held.holders}
	case held.first != nil && !d.Missing:
		// A holder has gaps in the range. They are no loss if a cleaner has made them.
		if thinned, err := r.thinnedLike(held); err != nil {
			return Plan{Verdict: Wait, Holders: held.holders, Why: err}
		} else if thinned {
			return Plan{Verdict: Replace, Holders: held.holders}
		}
	}
	if !allFinal(held.refusals) && (err == nil || compacted) {
		err = joined(held.refusals)
	} else if compacted {
		all := Span{max(d.First, r.Start), d.End}
		p.Lost, p.Why, fill = []Span{all}, joined(held.refusals), func(func([]byte) error) error { return nil }
		err = r.heldInPart(all)
	}
	if err != nil {
		return Plan{Verdict: Wait, Holders: held.holders, Why: err, Start: r.commonStart(d)}
	}
	return r.confirmLost(Plan{Verdict: Lost, Lost: p.Lost, Why: p.Why, Fill: fill}, d)
}

// commonStart returns the lowest log start of another replica within an absent range at this log's
// start, if no replica has anything below it. Otherwise it returns 0.
func (r *Replicas) commonStart(d Range) kafka.Offset {
	if !d.Absent || d.First > r.Start {
		return 0
	}
	lowest := d.End
	for _, id := range r.Others {
		start, err := r.StartOf(id)
		if err != nil {
			return 0
		}
		if start > r.Start {
			lowest = min(lowest, start)
		}
	}
	if lowest == d.End || r.heldInPart(Span{r.Start, lowest}) != nil {
		return 0
	}
	return lowest
}

// holding has the answers to the question who has a whole range, with or without gaps.
type holding struct {
	holders  []kafka.BrokerID
	refusals []error // of the others
	same     Fill    // the batches that the range had, if the last holder has those
	first    Fill    // the batches of the first holder that has any
	// cleaned is set if a holder has a batch without some of its records, or if its batches fill
	// the range although they have gaps.
	cleaned bool
}

func (r *Replicas) askHolders(d Range) (h holding) {
	var filled []kafka.BrokerID // the holders with batches
	for _, id := range r.Others {
		same, thin := sameAs{Range: d}, false
		fill, err := twice(func(add func(Batch) error) error { return r.copyFrom(id, d.Span, add) }, func(b Batch) {
			same.add(b)
			thin = thin || !b.Full
		})
		if err != nil {
			h.refusals = append(h.refusals, err)
			continue
		}
		if h.holders = append(h.holders, id); same.holds() && !d.Absent {
			h.same = fill
			break
		}
		if same.at > 0 {
			if h.first == nil {
				h.first = fill
			}
			h.cleaned, filled = h.cleaned || thin || same.at == d.Size, append(filled, id)
		}
	}
	if d.Absent && filled != nil {
		h.holders = filled
	}
	return h
}

func (r *Replicas) thinned() (bool, error) {
	if r.Thinned == nil {
		return false, nil
	}
	return r.Thinned()
}

// thinnedLike reports whether the holders or this log show the work of a cleaner.
func (r *Replicas) thinnedLike(h holding) (bool, error) {
	if h.cleaned {
		return true, nil
	}
	return r.thinned()
}

// confirmLost returns p, or a plan that waits if the records may still turn up. Records that
// contradict this log's leader epochs can't be taken, but they aren't lost.
func (r *Replicas) confirmLost(p Plan, d Range) Plan {
	if p.Lost[len(p.Lost)-1].End > r.HighWatermark {
		return Plan{Verdict: Wait, Why: errors.New("the records are not known to be committed")}
	}
	for _, s := range p.Lost {
		for _, id := range r.Others {
			batches, _, err := r.read(id, s.First)
			if e, ok := errors.AsType[*otherEpoch](err); ok && e.batch.First < s.End && !d.Missing {
				return Plan{Verdict: Wait, Holders: []kafka.BrokerID{id}, Why: fmt.Errorf(
					"broker %d has the records in another leader epoch, so this replica's leader-epoch-checkpoint may be wrong; %s", id, CopyAgain)}
			}
			if len(batches) == 0 && !isFinal(err) {
				return Plan{Verdict: Wait, Why: err}
			}
		}
	}
	return p
}

// heldInPart returns an error unless all replicas answer that they lack both ends of s. A compacted
// range is only dropped as a whole, and damaged replicas then copy the log that lacks it. So a
// replica that has lost less must go first.
func (r *Replicas) heldInPart(s Span) error {
	if s.First >= s.End {
		return nil
	}
	probes := []kafka.Offset{s.First}
	for back := kafka.Offset(1); s.End-back > s.First; back *= 2 { // s may end with a gap
		probes = append(probes, s.End-back)
	}
	for _, id := range r.Others {
		for _, offset := range probes {
			switch batches, _, err := r.read(id, offset); {
			case len(batches) > 0 && batches[0].First < s.End:
				return fmt.Errorf("the log is compacted, and broker %d has only some of these offsets; its copy must become whole first", id)
			case len(batches) == 0 && !isFinal(err):
				return err
			}
		}
	}
	return nil
}

// Whole returns the batches of one of the holders from the log start up to end, which must be at or
// above this log's cleaned offset.
//
// The holder may have been compacted beyond end. It then lacks records that later ones supersede,
// and this log has those. It lacks a tombstone or a marker only with all that this applies to.
func (r *Replicas) Whole(holders []kafka.BrokerID, end kafka.Offset) (Fill, kafka.BrokerID, error) {
	var answers []error
	for _, id := range holders {
		fill, err := twice(func(add func(Batch) error) error { return r.copyFrom(id, Span{0, end}, add) }, func(Batch) {})
		if err == nil {
			return fill, id, nil
		}
		answers = append(answers, err)
	}
	err := fmt.Errorf("the log is compacted, and no replica has all of it up to offset %d: %w", end-1, joined(answers))
	if allFinal(answers) {
		err = final{err}
	}
	return nil, kafka.NoBroker, err
}

// NotWhole reports whether an error of Whole shows that none of the holders has a whole log.
func NotWhole(err error) bool { return isFinal(err) }

// twice calls read now, and returns a Fill that calls it again and compares the results.
func twice(read func(add func(Batch) error) error, see func(Batch)) (Fill, error) {
	digest := func(add func(Batch) error) (uint64, error) {
		h := fnv.New64a()
		err := read(func(b Batch) error {
			h.Write(b.Bytes[:b.Body]) // offset, length, epoch and checksum
			return add(b)
		})
		return h.Sum64(), err
	}
	first, err := digest(func(b Batch) error { see(b); return nil })
	return func(add func([]byte) error) error {
		second, err := digest(func(b Batch) error { return add(b.Bytes) })
		if err == nil && second != first {
			return ErrDiffers
		}
		return err
	}, err
}

// gather passes batches with a record for every offset of s to add, from any replicas. It leaves
// out the lost offsets, which all replicas lack for the reason why.
func (r *Replicas) gather(s Span, add func(Batch) error) (holders []kafka.BrokerID, lost []Span, why, err error) {
	floor := s.First // the first batch may begin below the log start
	for next := max(s.First, r.Start); next < s.End; floor = next {
		batches, id, err := r.complete(floor, next, s.End)
		if batches == nil {
			if !isFinal(err) || r.Compacted {
				return nil, nil, nil, err
			}
			end, rerr := r.resumption(next, s.End)
			if rerr != nil {
				return nil, nil, nil, rerr
			}
			lost, why, next = append(lost, Span{next, end}), err, end
			continue
		}
		if !slices.Contains(holders, id) {
			holders = append(holders, id)
		}
		for _, b := range batches {
			if err := add(b); err != nil {
				return nil, nil, nil, err
			}
			next = b.Last + 1
		}
	}
	return holders, lost, why, nil
}

// complete returns batches without gaps, from the first replica that has one with offset. They lie
// in [floor, end).
func (r *Replicas) complete(floor, offset, end kafka.Offset) ([]Batch, kafka.BrokerID, error) {
	var answers []error
	for _, id := range r.Others {
		batches, _, err := r.read(id, offset)
		n := 0
		for next := offset; n < len(batches); n++ {
			b := batches[n]
			if b.First > next || b.First < floor || b.Last >= end || !b.Full {
				break
			}
			next = b.Last + 1
		}
		if n > 0 {
			return batches[:n], id, nil
		}
		if len(batches) > 0 {
			err = lacks(id, "has no record at offset %d", offset)
		}
		answers = append(answers, err)
	}
	if allFinal(answers) {
		return nil, kafka.NoBroker, final{joined(answers)}
	}
	return nil, kafka.NoBroker, joined(answers)
}

// singleSteps is the number of offsets that resumption tries one by one. Beyond them it bisects,
// and may miss intact batches between two losses.
const singleSteps = 64

// resumption returns the first offset after lost that a replica has, or end.
func (r *Replicas) resumption(lost, end kafka.Offset) (kafka.Offset, error) {
	low, high := lost, end
	for high-low > 1 {
		try := low + 1
		if low-lost >= singleSteps {
			try = low + (high-low)/2
		}
		switch batches, _, err := r.complete(low+1, try, end); {
		case batches != nil:
			high = batches[0].First
		case isFinal(err):
			low = try
		default:
			return 0, err
		}
	}
	return high, nil
}

// copyFrom passes all batches that one replica has in s to add. Gaps are normal here, and a
// broker may pass over a damaged batch. So every batch that it has begun to send must arrive.
func (r *Replicas) copyFrom(id kafka.BrokerID, s Span, add func(Batch) error) error {
	floor, begun := s.First, kafka.NoOffset
	for next := max(s.First, r.Start); next < s.End; {
		batches, after, err := r.read(id, next)
		if len(batches) > 0 && begun >= 0 && (begun < batches[0].First || begun > batches[0].Last) {
			return fmt.Errorf("broker %d no longer has the batch at offset %d", id, begun)
		}
		for _, b := range batches {
			if b.First >= s.End {
				return nil
			}
			if b.First < floor || b.Last >= s.End {
				return lacks(id, "has a batch with the offsets %d to %d, which doesn't fit", b.First, b.Last)
			}
			if err := add(b); err != nil {
				return err
			}
			floor, next = b.Last+1, b.Last+1
		}
		if begun = after; err != nil && next < s.End {
			return err
		}
	}
	return nil
}

// sameAs finds out whether batches are the ones that a range had. Each must be at the same position
// there, with its checksum or with all that the checksum covers.
type sameAs struct {
	Range
	at      int64
	differs bool
	moved   bool // a batch has another offset in the range
}

func (s *sameAs) add(b Batch) {
	if s.differs = s.differs || s.at+int64(len(b.Bytes)) > s.Size; !s.differs {
		own := s.Bytes(s.at, len(b.Bytes))
		s.differs = own == nil || !bytes.Equal(own[b.Body-4:b.Body], b.Bytes[b.Body-4:b.Body]) && !bytes.Equal(own[b.Body:], b.Bytes[b.Body:])
		s.moved = s.moved || !s.differs && !bytes.Equal(own[:b.Body], b.Bytes[:b.Body])
	}
	s.at += int64(len(b.Bytes))
}

// holds is false for a replica with the same gap, because its batches would repair nothing.
func (s *sameAs) holds() bool { return !s.differs && s.at == s.Size && (s.moved || !s.Missing) }
