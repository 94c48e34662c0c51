package repair

// The first row that applies to a range gives its verdict. README.md explains the terms.
//
//	   evidence                                                                    verdict
//	1  Others have the very batches.                                               Patch
//	2  Offsets are lost, and an operator has named them, or none is needed.        GiveUp
//	3  A cleaner may have worked on the range, and there is a donor.               TakeCompacted
//	4  The ISR has the offsets only in another leader epoch.                       BeginAgain
//	5  Anything else.                                                              Wait
//
// The table is frozen. A case that ends in a safe wait with a way out gets no further rule.
//
// A range with a Doubt may be no damage at all. It gets TrustEpochs if another replica has the same
// batch, or if none has a better one; see epochs.go.
//
// For row 1 see gather.go, for row 2 loss.go, and for row 3 donor.go. Keep is GiveUp for a readable
// range that needs no new file, and Lost is Wait for lost offsets. If a transaction's outcome would
// be a guess, GiveUp becomes Lost; see markers.go.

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
	Wait          Verdict = iota // change nothing, and ask again
	Lost                         // like Wait, but an operator can give Plan.Lost up
	Keep                         // take a readable range as it is
	Patch                        // replace the range with Plan.Fill
	GiveUp                       // like Patch, but Plan.Fill lacks Plan.Lost
	TakeCompacted                // replace the log below Plan.Cut with a donor's
	BeginAgain                   // set the log aside, and copy the leader's
	TrustEpochs                  // take the batch of Range.Doubt as it is
)

// Plan is the result of asking the other replicas about a Range.
type Plan struct {
	Verdict Verdict
	Holders []kafka.BrokerID // those that can serve the range
	Why     error            // the replicas' answers, and the way out

	Fill Fill
	Size int64 // of the batches of Fill
	// Compacted is set if a cleaner may have removed records from Fill that the range had.
	Compacted bool
	// Transactional is set if other replicas have sent records or markers of transactions.
	Transactional bool

	Lost   []Span
	Aborts []AbortedTxn // those that other replicas list for Lost
	// SkipWaits is set if the operator's order should be kept for the next attempt.
	SkipWaits bool

	Donor kafka.BrokerID
	Cut   kafka.Offset // from here on the log has no gap, and a donor's log needn't be taken
	// OnlyPrimary is set if a standby waits, because only its primary could be a donor.
	OnlyPrimary bool

	d Range
}

// Fill fetches the batches again, and passes them to add. If it returns an error, the caller must
// discard them.
type Fill func(add func(batch []byte) error) error

// ErrDiffers is returned by a Fill that didn't get the same batches as the plan.
var ErrDiffers = errors.New("the other replica's batches changed in the meantime")

// ErrNotRunning stands for the answer of a stopped broker.
var ErrNotRunning = errors.New("it is not running")

// CopyAgain is the advice for a replica that must begin again.
const CopyAgain = "the node copies the partition again once another replica leads, and the others in the ISR meet min.insync.replicas and highwater.min.insync.racks; " +
	"if they don't, start their brokers, add a replica, or lower that key until the copy is done"

// ReturnOrRetire is the advice for missing records that a stopped broker may have.
const ReturnOrRetire = "start all brokers of the partition; if one is lost for good, run highwater cluster unregister for it, and then reassign its replicas"

// inquiry has the evidence about one range.
type inquiry struct {
	*Replicas
	d    Range
	all  gathered
	held holding
	// dense is set if the log had a record for every offset from the range on, except for those
	// that were given up.
	dense bool
}

// Plan decides how to repair a range.
func (r *Replicas) Plan(d Range) Plan {
	if d.Kind != Overlapping && max(d.First, r.Start) >= d.End {
		return Plan{Verdict: Patch, Fill: nothing}
	}
	r.planned = d
	q := &inquiry{Replicas: r, d: d}
	p, err := q.decide()
	if err != nil {
		p = Plan{Verdict: Wait, Holders: q.held.holders, Why: err}
	}
	if q.isEmptyOldGap() {
		p.Holders = nil
	}
	p.d = d
	p.Transactional = p.Verdict != Patch && q.all.transactional
	return p
}

// decide goes through the table. An error is the reason for Wait.
func (q *inquiry) decide() (Plan, error) {
	doubted := q.d.Doubt != Doubt{}
	if doubted && slices.ContainsFunc(q.Others, q.hasDoubted) {
		return Plan{Verdict: TrustEpochs}, nil
	}
	if p, found, err := q.findSame(); found || err != nil { // row 1
		return p, err
	}
	if doubted && q.nobodyHasBetter() {
		return Plan{Verdict: TrustEpochs}, nil
	}
	loss, notLost := q.findLoss()
	ordered := notLost == nil && loss.within(q.d.Skip)
	if (ordered && !q.putsSkipOff()) || (notLost == nil && q.needsNoOperator()) { // row 2
		return q.planLoss(GiveUp, loss), nil
	}
	donor, noDonor := q.findDonor()
	other := q.held.contradicting
	switch {
	case noDonor == nil: // row 3
		why := fmt.Errorf("no replica provably has the same batches, so the node takes the compacted part of the log from %s", Name(donor))
		return Plan{Verdict: TakeCompacted, Holders: q.held.holders, Donor: donor, Cut: max(q.d.End, q.Border.LastGapEnd()), Why: why}, nil
	case other != nil && q.held.holders == nil && q.held.unknown == nil: // row 4
		why := fmt.Errorf("broker %d has the records in another leader epoch, so this replica's leader-epoch-checkpoint may be wrong; %s", other.id, CopyAgain)
		return Plan{Verdict: BeginAgain, Holders: []kafka.BrokerID{other.id}, Why: why}, nil
	case notLost == nil && !q.d.Kind.readable():
		p := q.planLoss(Lost, loss)
		p.SkipWaits = ordered
		return p, nil
	case q.mayBeCompacted():
		return Plan{}, cmp.Or(q.held.unknown, noDonor)
	}
	return Plan{}, notLost
}

// findSame collects the evidence, and returns a patch if others have the very batches. It begins
// with the proofs that read the least.
func (q *inquiry) findSame() (_ Plan, found bool, err error) {
	q.all, q.dense = q.gatherAll(), q.d.First >= q.Border.Limit()
	if q.gatheredSame() {
		return q.all.patch(), true, nil
	}
	q.held = q.askHolders()
	if q.held.same != nil {
		return Plan{Verdict: Patch, Holders: q.held.holders, Fill: q.held.same, Size: q.d.Size}, true, nil
	}
	if q.Border, err = q.CheckBorder(q.d.Span); err != nil {
		return Plan{}, false, err
	}
	// The log may never have had the records of an old gap, so its later transaction indexes may
	// lack them.
	q.dense = q.d.First >= q.Border.Offset && !(q.d.Kind == OldGap && q.all.transactional)
	if q.gatheredSame() {
		return q.all.patch(), true, nil
	}
	return Plan{}, false, nil
}

// gatheredSame reports whether batches with a record for every offset are those that the range had.
// An unchecked range would be smaller than they are if it lacked records.
func (q *inquiry) gatheredSame() bool {
	sameDigest := q.d.Digest != 0 && q.all.digest == q.d.Digest
	sameSize := q.d.First >= q.Border.Offset && !q.d.Kind.readable() && q.d.Size > 0 && q.all.size == q.d.Size
	return q.all.complete() && q.d.Kind != Overlapping && (q.dense || sameDigest || sameSize)
}

// mayBeCompacted reports whether a cleaner may have worked on the range, here or on another
// replica. Batches of different logs must not be mixed there. A record could return whose tombstone
// is gone in this log, or stay although its tombstone is gone in the other. The same goes for a
// range whose neighbors may have wrong offsets.
func (q *inquiry) mayBeCompacted() bool {
	misplaced := q.d.Kind == Overlapping || (q.held.holders == nil && q.held.misfits != nil)
	return !q.dense || q.all.compacted || misplaced
}
