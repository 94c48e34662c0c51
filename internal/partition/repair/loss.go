package repair

import (
	"cmp"
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// loss has committed offsets of a range that every other replica has answered that it lacks.
type loss struct {
	spans  []Span
	aborts []AbortedTxn
	rest   Fill  // the other batches of the range, or nil if only a copy can keep them
	why    error // the answers
	// inTransaction is set if the follower that would skip missing offsets waits for a marker. It
	// isn't looked for if an operator has named them.
	inTransaction bool
}

func (l loss) within(s Span) bool {
	return s.First <= l.spans[0].First && l.spans[len(l.spans)-1].End <= s.End
}

func (q *inquiry) planLoss(v Verdict, l loss) Plan {
	if v == GiveUp && l.rest == nil {
		v = Pass
	}
	return Plan{Verdict: v, Holders: q.held.holders, Lost: l.spans, Aborts: l.aborts, Fill: l.rest, Why: l.why}
}

// findLoss returns the lost offsets, or the reason why none count as lost. That is an *otherEpoch
// if a replica has them, but contradicts this log's leader epochs.
func (q *inquiry) findLoss() (loss, error) {
	if q.d.MayBeIntact {
		return loss{}, errors.New("the records are readable")
	}
	if err := cmp.Or(q.held.unknown, q.held.misfit); err != nil {
		return loss{}, err
	}
	if q.held.contradicting != nil && q.held.holders == nil {
		return loss{}, q.held.contradicting
	}
	l, err := loss{spans: q.all.lost, rest: q.all.fill, why: q.all.why}, q.all.err
	// A part of the range could lack its tombstones or markers in this log.
	markerMayBeInGap := !q.gapless && q.all.transactional && q.held.holders != nil
	if q.Compacted || markerMayBeInGap || q.all.complete() {
		whole := Span{max(q.d.First, q.Start), q.d.End}
		l, err = loss{spans: []Span{whole}, rest: nothing, why: cmp.Or(q.all.err, joined(q.held.refusals))}, q.heldInPart(whole)
	}
	if err != nil && q.followerAwaitsLostEnd() {
		l, err = loss{spans: []Span{{q.held.reached, q.d.End}}, why: joined(q.held.refusals)}, nil
		if q.d.needsNoOperator() && !l.within(q.d.Skip) {
			l.inTransaction, err = q.mayEndInTransaction(q.held.furthest, q.held.reached)
		}
	}
	if err == nil {
		err = q.confirmLost(l.spans)
	}
	if err == nil && l.rest != nil {
		l.aborts, err = q.askAborts(l.spans)
	}
	if err != nil {
		return loss{}, err
	}
	return l, nil
}

// followerAwaitsLostEnd reports whether a follower's log ends within a compacted leader's range,
// and no replica has the rest. The leader then needs that follower as a source, and the follower
// needs the leader to catch up.
func (q *inquiry) followerAwaitsLostEnd() bool {
	compacted := q.Compacted || q.sawPartial
	if !q.Leads || !compacted || q.held.holders != nil || q.held.reached <= q.d.First {
		return false
	}
	endsThere := errors.Is(q.Fetch(q.held.furthest, q.held.reached+1).Err, kerr.OffsetOutOfRange)
	return endsThere && q.heldInPart(Span{q.held.reached, q.d.End}) == nil
}

// mayEndInTransaction reads a replica's log up to its end. Damage there may hide a transaction.
func (r *Replicas) mayEndInTransaction(id kafka.BrokerID, end kafka.Offset) (_ bool, unknown error) {
	open := openTxns{}
	err := r.copyFrom(id, Span{0, end}, func(b Batch) error { open.add(b); return nil })
	if err != nil && IsFinal(err) {
		return true, nil
	}
	return len(open) > 0, err
}

// confirmLost returns an error if the records may still turn up.
func (r *Replicas) confirmLost(lost []Span) error {
	if lost[len(lost)-1].End > r.HighWatermark {
		return errors.New("the records are not known to be committed")
	}
	for _, s := range lost {
		for _, id := range r.Others {
			batches, err := r.read(id, s.First)
			if e, ok := errors.AsType[*otherEpoch](err); ok && e.batch.First < s.End {
				return e
			}
			if len(batches) == 0 && !IsFinal(err) {
				return err
			}
		}
	}
	return nil
}

// needsNoOperator reports whether lost offsets of the range may be given up unasked. A missing one
// has no bytes that an operator could save, and may be gone on purpose. A torn one is part of what
// a power failure takes.
func (d Range) needsNoOperator() bool { return d.Missing || d.Torn }

// lossIsHarmless reports whether a gap in place of the lost offsets leaves the other records right.
// A holder's gap may stand for an expired tombstone. Its cleaner has then also removed an earlier
// record, which would stay here.
func (q *inquiry) lossIsHarmless(l loss) bool {
	if l.rest == nil { // there is no holder
		return !l.inTransaction
	}
	if q.d.Torn && q.held.holders == nil { // this log takes over no cleaner's gap
		return true
	}
	if q.d.Missing && q.compaction && q.d.First <= q.Start { // the log start would move, although nothing is lost
		return false
	}
	mayLackEarlier := func(c comparison) bool { return min(c.lacks, c.end) < q.d.First }
	nothingIsLeft := q.all.size == 0
	restFits := q.gapless && !q.compaction
	return !slices.ContainsFunc(q.compared, mayLackEarlier) && (nothingIsLeft || restFits)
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
