package repair

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Replicas describes a damaged log, and the way to the other replicas of its partition.
type Replicas struct {
	Others []kafka.BrokerID // in the order in which to ask them
	// Fetch reads a replica's batches from an offset on. Unless Leads is set, committed ones
	// are enough.
	Fetch func(from kafka.BrokerID, offset kafka.Offset) Answer
	// StartOf returns a replica's log start offset.
	StartOf func(kafka.BrokerID) (kafka.Offset, error)
	// WasCompacted asks a replica whether compaction may have changed its log. Kafka and Highwater
	// 0.3.0 never say so.
	WasCompacted func(kafka.BrokerID) (bool, error)

	Start, HighWatermark kafka.Offset
	// UnreadableEnd is the end of the log's last range that can't be read, or 0.
	UnreadableEnd kafka.Offset
	// Leads is set for the leader. Followers may stand at its damage, where they learn no high
	// watermark. So it also takes uncommitted batches of its own epochs.
	Leads bool
	// Lagging is set if the rest of the log will come from Leader, which may have dropped the
	// tombstones for another replica's records.
	Lagging   bool
	Leader    kafka.BrokerID
	Compacted bool
	Cleaned   kafka.Offset // compaction may have rewritten the batches below it
	EpochAt   func(kafka.Offset) (kafka.LeaderEpoch, bool)
	// HasCompactionGaps, if not nil, reads the log to find out whether it lacks records outside its
	// damage. It may have copied the work of another replica's cleaner.
	HasCompactionGaps func() (bool, error)

	missing    bool // Range.Missing of the current plan
	sawPartial bool // a replica has sent a batch that lacks records, which only a cleaner makes
}

// Range is a damaged range of the log.
type Range struct {
	Span
	// Size and Digest describe the batches that the range had. They are 0 if they aren't known.
	Size   int64
	Digest uint64
	// Missing is set if no byte of the range is left.
	Missing bool
	// MayBeIntact is set if the range may have no damage. LocalDigest is the digest of its batches.
	MayBeIntact bool
	LocalDigest uint64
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
	Replace                // replace the log's beginning (Replicas.Whole), or else skip Plan.Lost
	Lost                   // no replica has Plan.Lost; Plan.Fill has the rest of the range
	Copy                   // the log contradicts the replicas that have the range, so it must be copied again
	Ask                    // like Lost, but a holder may have compacted Plan.Lost, so an operator must agree
	Keep                   // no replica has anything better for a range that may be intact
)

// Plan is the result of asking the other replicas about a Range.
type Plan struct {
	Verdict Verdict
	Holders []kafka.BrokerID // those that have sent batches of the range
	Lost    []Span
	Why     error // the replicas' answers; for Replace only if one is unknown
	Fill    Fill
	Size    int64 // of the batches for the range, for Patch and Replace
	// Start, if not 0, is an offset in a missing range below which no replica has anything.
	Start kafka.Offset
	// Transactional is set if other replicas have sent records or markers of transactions.
	Transactional bool
}

// Fill fetches the batches again, and passes them to add. If it returns an error, the caller must
// discard them.
type Fill func(add func(batch []byte) error) error

// ErrDiffers is returned by a Fill that didn't get the same batches as the plan.
var ErrDiffers = errors.New("the other replica's batches changed in the meantime")

// ErrNotRunning stands for the answer of a stopped broker. highwater doctor looks for its text.
var ErrNotRunning = errors.New("it is not running")

// ErrLagging says that the leader's log, the only one that a lagging replica can take, won't do.
var ErrLagging = errors.New("the replica must catch up with a leader first")

// CopyAgain is the advice for a replica that no repair can make whole.
const CopyAgain = "the node copies the partition again once a whole replica leads, and the others meet min.insync.replicas and highwater.min.insync.racks"

// ReturnOrRetire is the advice for missing records that a stopped broker may have.
const ReturnOrRetire = "start all brokers of the partition; if one is lost for good, run kafka-cluster.sh unregister for it, and then reassign its replicas"

const moveReplica = "back up this replica's directory, and reassign the replica to another broker; records that no other replica has are then only in the backup"

// skipOrMove goes with Ask. After compaction, a skip can show deleted or aborted records.
const skipOrMove = "skip them only if the topic was never compacted, or no replica is intact; otherwise " + moveReplica

// Plan decides how to repair a range.
func (r *Replicas) Plan(d Range) Plan {
	if max(d.First, r.Start) >= d.End {
		return Plan{Verdict: Patch, Fill: nothing}
	}
	r.missing = d.Missing
	var all gathered
	if !d.MayBeIntact {
		if all = r.gatherAll(d); all.complete() && r.proves(d, all) {
			return all.Plan
		}
	}
	held := r.askHolders(d)
	switch {
	case held.same != nil:
		return Plan{Verdict: Patch, Holders: held.holders, Fill: held.same, Size: d.Size}
	case d.MayBeIntact && held.holders == nil && held.unknown == nil:
		return Plan{Verdict: Keep}
	case d.MayBeIntact && held.holders == nil:
		return Plan{Verdict: Wait, Why: held.unknown}
	case d.MayBeIntact:
		all = r.gatherAll(d)
	}
	p := r.planUnproven(d, all, held)
	p.Transactional = all.Transactional
	return p
}

// proves reports whether batches with a record for every offset are those that a range had. A
// range that lacks records is smaller than they are, unless a cleaner has rewritten it. A batch
// grows when it gets a delete horizon, or is compressed again.
func (r *Replicas) proves(d Range, all gathered) bool {
	if d.Digest != 0 {
		return all.digest == d.Digest
	}
	return d.First >= r.Cleaned && all.Size == d.Size
}

// planUnproven implements Plan if no replica is known to have the batches that the range had.
func (r *Replicas) planUnproven(d Range, all gathered, held holding) Plan {
	partial := errors.Is(all.err, errPartial)
	// The later transaction indexes may have been made without batches that the range never had.
	thinned := r.Compacted || partial || all.Transactional && (d.MayBeIntact || d.Size > 0 && all.Size > d.Size)
	thinned = thinned || r.Lagging && all.complete() && !slices.Equal(all.Holders, []kafka.BrokerID{r.Leader})
	replace := Plan{Verdict: Replace, Holders: held.holders, Size: held.size, Why: held.unknown}
	if !thinned && r.HasCompactionGaps != nil && (all.Holders != nil || held.holders != nil) {
		var err error
		if thinned, err = r.HasCompactionGaps(); err != nil {
			return Plan{Verdict: Wait, Holders: held.holders, Why: err}
		}
		if thinned && held.holders != nil && !d.MayBeIntact {
			replace.Size = max(held.size, held.largest)
			replace = r.planBesideGaps(d, replace, all)
		}
	}
	switch {
	case all.complete() && !thinned: // no tombstone or marker is gone here
		return all.Plan
	case held.holders != nil && !thinned && all.err != nil:
		return Plan{Verdict: Wait, Why: all.err} // another replica may have every record
	case held.holders != nil && d.Missing && held.size == 0 && held.unknown != nil:
		return Plan{Verdict: Wait, Why: held.unknown} // the holders may have lost the range too
	case held.holders != nil && (thinned || d.MayBeIntact):
		return replace
	case held.holders != nil && d.Missing && held.size == 0 && r.hasAllBefore(held.holders[0], d.First):
		// It has given the range up. A cleaner that removes a tombstone also removes its record.
	case held.holders != nil && held.size >= all.Size: // or it would drop what only another one has
		replace.Lost, replace.Fill = all.Lost, held.first
		return replace
	case held.contradicting != nil && held.unknown == nil:
		return held.contradicting.plan()
	case held.holders != nil:
		// The holders lack different records. That is no loss if their cleaners have removed them.
		compacted, unknown := r.anyCompacted()
		if compacted {
			return replace
		}
		if unknown != nil {
			return Plan{Verdict: Wait, Why: unknown}
		}
	}
	p, err := Plan{Verdict: Lost, Lost: all.Lost, Why: all.Why, Fill: all.Fill}, all.err
	if !partial && (r.Compacted || thinned && (d.Missing || all.complete())) { // a part could lack its tombstones
		whole := Span{max(d.First, r.Start), d.End}
		p.Lost, p.Why, p.Fill, err = []Span{whole}, joined(held.refusals), nothing, r.heldInPart(whole)
	}
	if err = cmp.Or(held.unknown, err); err != nil {
		return Plan{Verdict: Wait, Why: err, Start: r.commonStart(d)}
	}
	return r.confirmLost(p)
}

// planBesideGaps returns what is left of a Replace if only this log's gaps suggest compaction. They
// may be earlier losses. So a holder needs proof if it may have less than the range had, and less
// than the others together.
func (r *Replicas) planBesideGaps(d Range, p Plan, all gathered) Plan {
	if all.err == nil && !all.Transactional { // a marker may lie in one of the gaps
		p.Lost, p.Fill = all.Lost, all.Fill
	}
	if all.err == nil && p.Size >= all.Size || d.Size > 0 && p.Size >= d.Size {
		return p
	}
	compacted, unknown := r.anyCompacted()
	if compacted {
		return p
	}
	p.Why = errors.New("no single replica has all records that are left of the range")
	if r.Lagging { // it can take any holder's log afterwards
		p.Lost, p.Why = nil, ErrLagging
	}
	return r.askOperator(p, cmp.Or(all.err, unknown))
}

// WithoutReplace returns what is left of a plan if no holder's log can replace this one.
//
// A copy takes the leader's log, even if that lacks intact records. So it needs proof of
// compaction. Gaps are none, because losses leave them too.
func (r *Replicas) WithoutReplace(p Plan) Plan {
	compacted, unknown := r.anyCompacted()
	if !compacted {
		return r.askOperator(p, unknown)
	}
	p.Verdict = Copy // also if the leader is no holder: two replicas may wait for each other
	return p
}

// askOperator returns a plan that keeps the log, and names the offsets that may be skipped.
func (r *Replicas) askOperator(p Plan, unknown error) Plan {
	switch {
	case unknown != nil:
		return Plan{Verdict: Wait, Holders: p.Holders, Why: unknown}
	case p.Lost == nil:
		p.Verdict, p.Why = Wait, fmt.Errorf("%w; if this lasts, %s", p.Why, moveReplica)
		return p
	}
	p.Verdict, p.Why = Ask, fmt.Errorf("%w; %s", p.Why, skipOrMove)
	return r.confirmLost(p)
}

// anyCompacted reports whether any replica is known to be compacted. The others may have copied it.
func (r *Replicas) anyCompacted() (compacted bool, unknown error) {
	if r.Compacted || r.sawPartial {
		return true, nil
	}
	for _, id := range r.Others {
		if was, err := r.WasCompacted(id); err != nil {
			unknown = fmt.Errorf("broker %d: %w", id, err)
		} else if was {
			return true, nil
		}
	}
	return false, unknown
}

// hasAllBefore reports whether a replica has a record for each offset of this log below end.
func (r *Replicas) hasAllBefore(id kafka.BrokerID, end kafka.Offset) bool {
	next := r.Start
	err := r.copyFrom(id, Span{0, end}, func(b Batch) error {
		if b.First > next || !b.Full {
			return ErrDiffers
		}
		next = b.Last + 1
		return nil
	})
	return err == nil && next == end && end > r.Start
}

func nothing(func([]byte) error) error { return nil }

// gathered is a patch with all complete batches that any replicas have of a range.
type gathered struct {
	Plan
	digest uint64
	err    error
}

func (g *gathered) complete() bool { return g.err == nil && g.Lost == nil }

func (r *Replicas) gatherAll(d Range) (g gathered) {
	g.Verdict = Patch
	g.Fill, g.err = twice(func(add func(Batch) error) (err error) {
		g.Holders, g.Lost, g.Why, err = r.gather(d.Span, add)
		return err
	}, func(b Batch) {
		g.Size, g.digest, g.Transactional = g.Size+int64(len(b.Bytes)), g.digest+b.Digest, g.Transactional || b.Transactional
	})
	return g
}

// commonStart returns the lowest log start of another replica within a missing range at this log's
// start, if no replica has anything below it. Otherwise it returns 0.
func (r *Replicas) commonStart(d Range) kafka.Offset {
	if !d.Missing || d.First > r.Start {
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
	holders  []kafka.BrokerID // those with batches in the range come first
	size     int64            // of first
	largest  int64            // the size of each holder, or 0 if they may differ
	first    Fill             // the batches of the first holder, even if a larger one displaced it
	same     Fill             // the batches that the range had, if a holder has those
	refusals []error          // of the others
	unknown  error            // nil if all refusals are final

	contradicting *otherEpoch // one of the refusals, or nil
}

func (r *Replicas) askHolders(d Range) (h holding) {
	var without []kafka.BrokerID
	// Without compaction, a smaller holder may have lost records. But a replica that lags can only
	// take its leader's log.
	onlyLargest := !r.Compacted && !r.Lagging
	for _, id := range r.Others {
		same := sameAs{Range: d}
		fill, err := twice(func(add func(Batch) error) error { return r.copyFrom(id, d.Span, add) }, same.add)
		switch {
		case err != nil:
			h.refusals = append(h.refusals, err)
			if e, ok := errors.AsType[*otherEpoch](err); ok && e.batch.First < d.End {
				h.contradicting = e
			}
		case d.MayBeIntact && same.digest == d.LocalDigest: // its batches would change nothing
		case same.holds():
			return holding{holders: []kafka.BrokerID{id}, same: fill}
		case same.at == 0:
			without = append(without, id)
		case onlyLargest && same.at < h.largest:
		default:
			if onlyLargest && same.at > h.largest {
				h.holders, h.largest = nil, same.at
			}
			if h.holders = append(h.holders, id); h.first == nil {
				h.first, h.size = fill, same.at
			}
		}
	}
	if h.size == 0 {
		h.first = nothing
	}
	if h.size == 0 || !d.Missing && !onlyLargest { // the others may have lost the same file
		h.holders = append(h.holders, without...)
	}
	if !allFinal(h.refusals) {
		h.unknown = joined(h.refusals)
	}
	return h
}

// confirmLost returns p, or a plan that waits if the records may still turn up. Records that
// contradict this log's leader epochs can't be taken, but they aren't lost.
func (r *Replicas) confirmLost(p Plan) Plan {
	if p.Lost[len(p.Lost)-1].End > r.HighWatermark {
		return Plan{Verdict: Wait, Why: errors.New("the records are not known to be committed")}
	}
	for _, s := range p.Lost {
		for _, id := range r.Others {
			batches, err := r.read(id, s.First)
			if e, ok := errors.AsType[*otherEpoch](err); ok && e.batch.First < s.End {
				return e.plan()
			}
			if len(batches) == 0 && !IsFinal(err) {
				return Plan{Verdict: Wait, Why: err}
			}
		}
	}
	return p
}

func (e *otherEpoch) plan() Plan {
	return Plan{Verdict: Copy, Holders: []kafka.BrokerID{e.id}, Why: fmt.Errorf(
		"broker %d has the records in another leader epoch, so this replica's leader-epoch-checkpoint may be wrong; %s", e.id, CopyAgain)}
}

// Whole returns the batches of a holder from the log start up to end, which must be at or
// above this log's cleaned offset.
//
// The holder may have been compacted beyond end. It then lacks records that later ones supersede,
// and this log has those. It lacks a tombstone or a marker only with all that this applies to.
func (r *Replicas) Whole(id kafka.BrokerID, end kafka.Offset) (Fill, error) {
	return twice(func(add func(Batch) error) error { return r.copyFrom(id, Span{0, end}, add) }, func(Batch) {})
}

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
			if !IsFinal(err) || r.Compacted {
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

// errPartial says that the best copy of a batch lacks records. The others aren't lost. But a
// cleaner was at work, so only a replica with the whole range can repair it.
var errPartial = errors.New("a compacted copy must have all of these offsets")

// complete returns batches without gaps, from the first replica that has one with offset. They lie
// in [floor, end).
func (r *Replicas) complete(floor, offset, end kafka.Offset) ([]Batch, kafka.BrokerID, error) {
	var answers []error
	var partial error
	for _, id := range r.Others {
		batches, err := r.read(id, offset)
		n := 0
		for next := offset; n < len(batches); n++ {
			b := batches[n]
			if b.First > next || b.First < floor || b.Last >= end {
				break
			}
			if !b.Full {
				partial = fmt.Errorf("broker %d has compacted the batch at offset %d, and %w", id, b.First, errPartial)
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
	if !allFinal(answers) {
		return nil, kafka.NoBroker, joined(answers)
	}
	if partial != nil {
		return nil, kafka.NoBroker, partial
	}
	return nil, kafka.NoBroker, final{joined(answers)}
}

// sameAs finds out whether batches are the ones that a range had. They must have its digest. Or
// each must be at the same position there, with its checksum or with all that the checksum covers.
type sameAs struct {
	Range
	at      int64
	differs bool
	digest  uint64
}

func (s *sameAs) add(b Batch) {
	if s.differs = s.differs || s.at+int64(len(b.Bytes)) > s.Size; !s.differs {
		own := s.Bytes(s.at, len(b.Bytes))
		s.differs = own == nil || !bytes.Equal(own[b.Body-4:b.Body], b.Bytes[b.Body-4:b.Body]) && !bytes.Equal(own[b.Body:], b.Bytes[b.Body:])
	}
	s.at, s.digest = s.at+int64(len(b.Bytes)), s.digest+b.Digest
}

func (s *sameAs) holds() bool {
	return s.at > 0 && s.at == s.Size && (!s.differs || s.Digest != 0 && s.digest == s.Digest)
}
