package scrub

import (
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/storage"
)

// maxGapPause limits the time between two questions to a replica that doesn't answer. It is a
// guess.
const maxGapPause = time.Minute

// examineGaps makes one of a log's gaps count as damage, if the other replicas can fill it. The
// next gap waits until the log has no damage. All wait during a move to another directory, and
// while the replica is not in the ISR. A tombstone may then lie beyond its end.
func (r *Repairer) examineGaps(j *job) {
	began := r.o.Now()
	if len(openGaps(j.log)) == 0 || len(j.log.Damage()) > 0 || j.log.Moving() || !j.replica.InISR() || began.Sub(j.gapsTried).Abs() < j.gapsPause {
		return
	}
	err := r.markGap(j)
	if err == nil {
		j.gapsPause = 0
		r.examine(j)
		return
	}
	r.o.Log.Debug("could not compare a gap with the other replicas yet", "partition", j.log.Partition(), "error", err)
	j.gapsTried = r.o.Now()
	j.gapsPause = max(min(2*j.gapsPause, maxGapPause), Tick, min(10*j.gapsTried.Sub(began), time.Hour)) // it may have read much of the log
}

// markGap returns an error if it should be called again later.
func (r *Repairer) markGap(j *job) error {
	others, err := r.o.replicasOf(j.log)
	if err != nil {
		return err
	}
	first, err := nextGap(j.log, others)
	if first == nil {
		return err
	}
	// Later gaps come first, also those that no survey has met yet.
	if err := j.log.CheckFrom(first.First, r.unpaced); errors.Is(err, storage.ErrThinned) {
		r.keepGaps(j, gapSpan(*first), err)
		return nil
	} else if err != nil || len(j.log.Damage()) > 0 {
		return err
	}
	gap, err := nextGap(j.log, others)
	if gap == nil || gap.Last < first.First {
		return err
	}
	if err := j.log.MarkMissing(*gap, r.unpaced); err != nil {
		return err
	}
	for _, d := range j.log.Damage() {
		switch p := others.Plan(rangeOf(j.log, d)); p.Verdict {
		case repair.Patch:
		case repair.Wait:
			j.log.UnmarkMissing(r.unpaced)
			return p.Why
		case repair.Replace: // compaction was turned on in the meantime
			r.keepGaps(j, gapSpan(*gap), storage.ErrThinned)
			return nil
		default:
			r.keepGaps(j, gapSpan(*gap), p.Why)
			return nil
		}
	}
	return nil
}

// nextGap returns the noted gap to fill next, or nil. It forgets those that are no fault.
func nextGap(l *storage.Log, others *repair.Replicas) (*storage.Gap, error) {
	gaps := openGaps(l)
	var spans []repair.Span
	for _, g := range gaps {
		spans = append(spans, gapSpan(g))
	}
	i, err := others.NextGap(spans)
	for _, g := range gaps[i+1:] {
		l.ForgetGap(g)
	}
	if i < 0 || err != nil {
		return nil, err
	}
	return &gaps[i], nil
}

// openGaps returns the noted gaps that keepGaps hasn't given up.
func openGaps(l *storage.Log) []storage.Gap {
	return slices.DeleteFunc(l.NotedGaps(), func(g storage.Gap) bool { return g.Kept != "" })
}

func gapSpan(g storage.Gap) repair.Span { return repair.Span{First: g.First, End: g.Last + 1} }

// keepGaps gives up a gap and all earlier ones, until a check meets them again.
func (r *Repairer) keepGaps(j *job, gap repair.Span, why error) {
	j.log.UnmarkMissing(r.unpaced)
	for _, g := range openGaps(j.log) {
		switch {
		case g.First >= gap.End:
		case g.Last < gap.First, errors.Is(why, storage.ErrThinned): // these may be no fault
			j.log.ForgetGap(g)
		default:
			j.log.KeepGap(g, why)
		}
	}
	r.o.Log.Warn("another replica has records in a gap of this log, but they can't be copied; readers skip the gap", "partition", j.log.Partition(), "offsets", text(gap), "error", why,
		"fix", "if the topic was never compacted: "+repair.CopyAgain)
}
