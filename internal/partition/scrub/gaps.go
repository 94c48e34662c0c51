package scrub

import (
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/repair"
)

// gapSearch finds the records that a standby has given up while it was the primary itself, or that
// an earlier primary had given up. It asks for each such range once in a term.
type gapSearch struct {
	term  int64
	began time.Time // of the last round
	asked map[gapOf]bool
}

// gapOf is a range that a log has given up.
type gapOf struct {
	log *storage.Log
	repair.Span
}

// These values are guesses.
const (
	gapRoundEvery = 10 * time.Second
	fetchesPerGap = 16
)

// searchGaps asks the primary about the ranges that it hasn't been asked about.
func (r *Repairer) searchGaps() {
	s, now := &r.gaps, r.o.Now()
	state := pair.Of(r.o.Replicas.Image())
	if state.Role != pair.Standby || state.Term != s.term || r.o.Primary == nil {
		*s = gapSearch{term: state.Term}
		return
	}
	if now.Sub(s.began).Abs() < gapRoundEvery {
		return
	}
	var open []gapOf
	asked := map[gapOf]bool{}
	for _, replica := range r.o.Replicas.All() {
		l := replica.Log()
		for _, lost := range l.Border().GivenUp {
			if gap := (gapOf{l, lost}); s.asked[gap] {
				asked[gap] = true
			} else {
				open = append(open, gap)
			}
		}
	}
	slices.SortStableFunc(open, func(a, b gapOf) int { return a.log.Partition().Compare(b.log.Partition()) })
	for _, gap := range open {
		asked[gap] = r.o.Now().Sub(now) < Tick && r.probeGap(gap.log, gap.Span)
	}
	s.began, s.asked = now, asked
}

// probeGap makes a range count as damage again, if the primary has its records. It reports whether
// it has found that out.
func (r *Repairer) probeGap(l *storage.Log, gap repair.Span) (decided bool) {
	id := kafka.TopicIDPartition{TopicID: l.TopicID(), Partition: l.Partition().Partition}
	// Below the border, a gap is no damage, so nothing would fill it.
	isBelowBorder := gap.First < l.Border().Limit()
	gap.First = max(gap.First, l.LocalStartOffset())
	if gap.Empty() || isBelowBorder || !r.o.Primary.HasPartition(id) {
		return l.Border().Unchecked.Empty()
	}
	others, err := r.o.replicasOf(l)
	if err != nil {
		return false
	}
	a := others.Fetch(repair.Primary, gap.First)
	if len(a.Batches) == 0 {
		return errors.Is(a.Err, kerr.OffsetOutOfRange)
	}
	if first := a.Batches[0]; first.Last >= gap.End || !first.Full {
		return true
	}
	fills, err := primaryFills(others.Fetch, l.EpochAt, gap.First, gap.End)
	if fills {
		l.Health().Reclaim(gap)
	} else if err == nil {
		r.o.Log.Info("the primary has records in a gap of this replica, but they don't fill it; readers skip the gap after a switch", "partition", l.Partition(),
			"offsets", text(gap), "fix", "see highwater docs operations/standby/watch")
	}
	return err == nil
}

// primaryFills reports whether the primary has all offsets at the ends of a range, in this log's
// leader epochs. Another epoch shows that this log never had the records. A repair would call that
// a loss, and so it would a gap.
func primaryFills(fetch func(kafka.BrokerID, kafka.Offset) repair.Answer, epochAt func(kafka.Offset) (kafka.LeaderEpoch, bool), next, end kafka.Offset) (bool, error) {
	for i := range fetchesPerGap {
		if i == fetchesPerGap-1 { // an epoch that begins in the rest shows at its end
			next = end - 1
		}
		a := fetch(repair.Primary, next)
		if len(a.Batches) == 0 {
			return false, a.Err
		}
		for _, b := range a.Batches {
			epoch, known := epochAt(b.Last)
			otherEpoch := known && epoch != b.Epoch && b.Epoch != kafka.NoLeaderEpoch
			if b.First > next || !b.Full || otherEpoch {
				return false, nil
			}
			next = b.Last + 1
			if next >= end {
				return true, nil
			}
		}
	}
	return true, nil
}
