package repair

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// loss has committed offsets of a range that every other replica has answered that it lacks, for
// another reason than compaction.
type loss struct {
	spans  []Span
	aborts []AbortedTxn
}

func (l loss) within(s Span) bool {
	return len(l.spans) > 0 && s.First <= l.spans[0].First && l.spans[len(l.spans)-1].End <= s.End
}

func (q *inquiry) planLoss(v Verdict, l loss) Plan {
	if v == GiveUp && (q.d.Kind >= Differing || q.isEmptyOldGap()) {
		return Plan{Verdict: Keep, Compacted: q.all.compacted}
	}
	return Plan{
		Verdict: v, Holders: q.held.holders, Lost: l.spans, Aborts: l.aborts, Why: q.all.why,
		Fill: q.all.fill, Size: q.all.size, Compacted: q.mixes(),
	}
}

// findLoss returns the lost offsets, or the reason why none count as lost.
func (q *inquiry) findLoss() (l loss, err error) {
	if err := cmp.Or(q.held.unknown, q.all.err); err != nil {
		return l, err
	}
	switch spans := q.all.lost; {
	case q.isEmptyOldGap():
		return l, nil
	case spans == nil:
		return l, errors.New("another replica has each of these offsets, or has compacted it")
	case q.held.holders == nil && q.held.misfits != nil: // a batch next to the range may be the damaged one
		return l, joined(q.held.refusals)
	case spans[len(spans)-1].End > q.HighWatermark:
		return l, errors.New("the records are not known to be committed")
	}
	l.spans = q.all.lost
	if q.d.Kind >= Differing { // it keeps its batches
		return l, nil
	}
	if err := q.confirmLost(l.spans); err != nil {
		return l, err
	}
	l.aborts, err = q.askAborts(l.spans)
	return l, err
}

// isEmptyOldGap reports whether no replica has a batch in an old gap. It then stays, whatever has
// caused it.
func (q *inquiry) isEmptyOldGap() bool { return q.d.Kind == OldGap && q.all.size == 0 }

// confirmLost returns an error if the records may still turn up.
func (r *Replicas) confirmLost(lost []Span) error {
	for _, s := range lost {
		for _, id := range r.Others {
			batches, err := r.read(id, s.First)
			if e, ok := errors.AsType[*otherEpoch](err); ok && e.batch.First < s.End {
				return fmt.Errorf("%w; if this lasts, reassign the replica whose leader-epoch-checkpoint is wrong", e)
			}
			if len(batches) == 0 && !IsFinal(err) {
				return err
			}
		}
	}
	return nil
}

// putsSkipOff reports whether another replica should carry an operator's order out first, and then
// be the donor. A patch brings back the records whose tombstones this log's cleaner has removed, so
// the replica with the lowest border should make it.
func (q *inquiry) putsSkipOff() bool {
	return q.d.SkipCanWait && q.mixes() && slices.ContainsFunc(q.Others, func(id kafka.BrokerID) bool {
		theirs, _, err := q.BorderOf(id)
		return slices.Contains(q.ISR, id) && (err != nil || theirs.Offset < q.Border.Offset)
	})
}

// mixes reports whether a patch would put batches of another log into a compacted part.
func (q *inquiry) mixes() bool { return q.mayBeCompacted() && q.all.size > 0 }

// needsNoOperator reports whether the lost offsets of the range may be given up unasked. Only
// corrupt bytes are worth an operator's look: a missing file may be gone on purpose, and a tear is
// part of what a power failure takes. But batches of another log may be mixed into a compacted part
// only on request.
func (q *inquiry) needsNoOperator() bool { return q.d.Kind != Corrupt && !q.mixes() }
