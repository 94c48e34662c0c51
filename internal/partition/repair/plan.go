package repair

// The first row that applies to a range gives its verdict. If a row depends on a replica that
// doesn't answer, the verdict is Wait. docs/internals/repair.md has the same table.
//
//	   evidence                                                                     verdict
//	1  Others have the very batches: by their digest, checksums or size.            Patch
//	2  The range is readable, and no holder has other batches.                      Keep
//	3  Others have a record for every offset, and the log is gapless from there.    Patch
//	4  Segments overlap, or others have the offsets only in another leader epoch.   Copy
//	5  Offsets are lost, and an operator has named them.                            GiveUp
//	6  Missing or torn offsets are lost, and no cleaner's work can hide there.      GiveUp
//	7  A source exists, and compaction, gaps or readable bytes rule out a patch.    Copy
//	8  A segment only differs from the list, and each holder lacks intact records.  Keep
//	9  Offsets are lost, unless a holder exists and compaction is proven.           Lost
//	10 Anything else.                                                               Wait
//
// A holder is a replica that reads through the range without an error, with or without gaps. For a
// source see source.go, and for lost offsets loss.go. If no patch can keep the rest of the range,
// GiveUp becomes Pass. If a transaction's outcome would be a guess, row 6 gives Lost; see
// markers.go.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Verdict says what to do about a Range.
type Verdict int8

// The verdicts.
const (
	Wait   Verdict = iota // change nothing, and ask again
	Lost                  // like Wait, but an operator can give Plan.Lost up
	Keep                  // take a readable range as it is
	Patch                 // replace the range with Plan.Fill
	GiveUp                // like Patch, but Plan.Fill lacks Plan.Lost
	Pass                  // let followers skip Plan.Lost, so that one of them becomes a source
	Copy                  // copy the partition again; see CommonSources
)

// Plan is the result of asking the other replicas about a Range.
type Plan struct {
	Verdict Verdict
	Holders []kafka.BrokerID // those that can serve the range
	Source  kafka.BrokerID   // the best one for this range
	Lost    []Span
	Aborts  []AbortedTxn // those that other replicas list for Lost
	Why     error        // the replicas' answers, and the way out
	Fill    Fill
	Size    int64 // of the batches of a Patch
	// Start, if not 0, is an offset in a missing range below which no replica has anything.
	Start kafka.Offset
	// Transactional is set if other replicas have sent records or markers of transactions.
	Transactional bool

	d           Range
	sources     []kafka.BrokerID // of a Copy by row 7, the best first
	onlyPrimary bool             // see NeedsPrimary
}

// Fill fetches the batches again, and passes them to add. If it returns an error, the caller must
// discard them.
type Fill func(add func(batch []byte) error) error

// ErrDiffers is returned by a Fill that didn't get the same batches as the plan.
var ErrDiffers = errors.New("the other replica's batches changed in the meantime")

// ErrNotRunning stands for the answer of a stopped broker. highwater doctor looks for its text.
var ErrNotRunning = errors.New("it is not running")

// CopyAgain is the advice for a replica that no patch can make whole.
const CopyAgain = "the node copies the partition again once another replica leads, and the others in the ISR meet min.insync.replicas and highwater.min.insync.racks; " +
	"if they don't, start their brokers, add a replica, or lower that key until the copy is done"

// ReturnOrRetire is the advice for missing records that a stopped broker may have.
const ReturnOrRetire = "start all brokers of the partition; if one is lost for good, run kafka-cluster.sh unregister for it, and then reassign its replicas"

const moveReplica = "back up this replica's directory, and reassign the replica to another broker; records that no other replica has are then only in the backup"

// skipOrMove goes with Lost if a holder exists. After compaction, a skip can show deleted or
// aborted records.
const skipOrMove = "skip them only if the topic was never compacted, or no replica is intact; otherwise " + moveReplica

// inquiry has the evidence about one range.
type inquiry struct {
	*Replicas
	d    Range
	all  gathered
	held holding
	// gapless is set if any complete batch fits into this log; see isGapless.
	gapless bool
	// compaction is set if a cleaner has provably worked on the partition.
	compaction bool
	compared   []comparison // with the holders, up to the first source
}

// Plan decides how to repair a range.
func (r *Replicas) Plan(d Range) Plan {
	if d.Overlaps {
		why := errors.New("its segment overlaps the next one; stop the node, and restore all segments from one backup")
		return Plan{Verdict: Copy, Holders: r.Others, Source: r.Leader, Why: why}
	}
	if max(d.First, r.Start) >= d.End {
		return Plan{Verdict: Patch, Fill: nothing}
	}
	r.planned = d
	q := &inquiry{Replicas: r, d: d}
	p, err := q.decide()
	if err != nil {
		p = Plan{Verdict: Wait, Holders: q.held.holders, Why: err}
		if q.held.holders == nil {
			p.Start = r.commonStart(d)
		}
	}
	p.d = d
	p.Transactional = p.Verdict != Patch && q.all.transactional
	return p
}

// decide goes through the table. An error is the reason for Wait.
func (q *inquiry) decide() (_ Plan, err error) {
	if !q.d.MayBeIntact {
		q.all = q.gatherAll(q.d)
		if q.gatheredSame() { // row 1
			return q.all.patch(), nil
		}
	}
	q.held = q.askHolders(q.d)
	if q.held.same != nil { // row 1
		return Plan{Verdict: Patch, Holders: q.held.holders, Fill: q.held.same, Size: q.d.Size}, nil
	}
	if q.isUncleanedTear() {
		dense := *q.Replicas
		dense.Compacted = false
		return dense.Plan(q.d), nil
	}
	if q.d.MayBeIntact {
		if q.held.holders == nil { // row 2
			return Plan{Verdict: Keep}, q.held.unknown
		}
		q.all = q.gatherAll(q.d)
	}
	if q.gapless, err = q.isGapless(); err != nil {
		return Plan{}, err
	}
	if q.gapless && q.all.complete() { // row 3
		return q.all.patch(), nil
	}
	if q.gapless && q.all.err != nil { // a silent replica may have the rest
		return Plan{}, q.all.err
	}
	return q.decideWithoutPatch()
}

// decideWithoutPatch has the rows from 4 on.
func (q *inquiry) decideWithoutPatch() (Plan, error) {
	loss, notLost := q.findLoss()
	if e, ok := errors.AsType[*otherEpoch](notLost); ok { // row 4
		why := fmt.Errorf("broker %d has the records in another leader epoch, so this replica's leader-epoch-checkpoint may be wrong; %s", e.id, CopyAgain)
		return Plan{Verdict: Copy, Holders: []kafka.BrokerID{e.id}, Source: q.Leader, Why: why}, nil
	}
	lost := loss.spans != nil
	if lost && loss.within(q.d.Skip) { // row 5
		return q.planLoss(GiveUp, loss), nil
	}
	sources, err := q.findSources()
	if err != nil {
		return Plan{}, err
	}
	hasHolder := q.held.holders != nil
	// In a gapless log that nobody has compacted, a copy would only hide a loss from the operator.
	needsCopy := q.compaction || !q.gapless || q.d.MayBeIntact
	switch {
	case lost && q.d.needsNoOperator() && q.lossIsHarmless(loss): // row 6
		return q.planLoss(GiveUp, loss), nil
	case sources != nil && needsCopy: // row 7
		why := errors.New("no replica provably has the same batches; " + CopyAgain)
		return Plan{Verdict: Copy, Holders: q.held.holders, Source: sources[0], sources: sources, Why: why}, nil
	case q.isBestCopy(): // row 8
		return Plan{Verdict: Keep}, q.held.unknown
	case lost && !hasHolder: // row 9
		return q.planLoss(Lost, loss), nil
	case lost && !q.compaction: // row 9
		loss.why = fmt.Errorf("%w; %s", loss.why, skipOrMove)
		return q.planLoss(Lost, loss), nil
	case hasHolder && sources == nil:
		return Plan{}, cmp.Or(q.held.unknown, q.whyNoSource())
	}
	return Plan{}, notLost
}

// isUncleanedTear reports whether a range of a compacted log is planned as in any other log. A tear
// destroys the newest batches. If no replica gets past them, no cleaner can have reached them.
func (q *inquiry) isUncleanedTear() bool {
	noneGetsPast := q.held.holders == nil && q.held.unknown == nil
	return q.Compacted && q.d.Torn && noneGetsPast && q.d.First >= q.Cleaned && !q.sawPartial
}

// gatheredSame reports whether batches with a record for every offset are those that the range had.
// A range that lacks records is smaller than they are, unless a cleaner has rewritten it. A batch
// grows when it gets a delete horizon, or is compressed again.
func (q *inquiry) gatheredSame() bool {
	switch {
	case !q.all.complete():
		return false
	case q.d.Digest != 0:
		return q.all.digest == q.d.Digest
	}
	return q.d.First >= q.Cleaned && q.all.size == q.d.Size
}

// isGapless reports whether this log has, or will get, the tombstone and the marker for each
// gathered record. Without a cleaner of its own, it may still have copied the work of another.
func (q *inquiry) isGapless() (bool, error) {
	// Gaps in the range itself may go on in a later damaged one. And the later transaction indexes
	// were made without batches that the range never had.
	mayHaveHadGaps := q.d.MayBeIntact || (q.d.Size > 0 && q.all.size > q.d.Size)
	allFromLeader := slices.Equal(q.all.from, []kafka.BrokerID{q.Leader})
	switch {
	case q.d.First < q.Cleaned, mayHaveHadGaps && (q.Compacted || q.all.transactional):
		return false, nil
	case q.all.complete() && q.Lagging && !allFromLeader:
		return false, nil
	case q.all.complete(): // tombstones and markers come after their records
		return q.gaplessFrom(q.d.First)
	case q.Compacted, errors.Is(q.all.err, errPartial):
		return false, nil
	case q.all.from == nil && q.held.holders == nil: // there is no record to take
		return true, nil
	}
	return q.gaplessFrom(0)
}

func (r *Replicas) gaplessFrom(offset kafka.Offset) (bool, error) {
	if gaps, known := r.Memory.hasGaps[offset]; known {
		return !gaps, nil
	}
	gaps, err := r.HasGaps(offset)
	if err != nil {
		return false, err
	}
	if r.Memory.hasGaps == nil {
		r.Memory.hasGaps = map[kafka.Offset]bool{}
	}
	r.Memory.hasGaps[offset] = gaps
	return !gaps, nil
}

// isBestCopy reports whether a segment that differs from the list should stay. In a compacted log,
// it may be an old file whose tombstones are gone, so an operator decides.
func (q *inquiry) isBestCopy() bool {
	differs := q.d.MayBeIntact && q.d.LocalDigest != 0
	mayHaveAll := func(c comparison) bool { return c.lacks == NoEnd }
	return differs && !q.Compacted && !slices.ContainsFunc(q.compared, mayHaveAll)
}
