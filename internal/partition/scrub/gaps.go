package scrub

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/storage"
)

// gapSearch finds the records that a standby has given up without asking its primary: under release
// 0.4.0, or while it was the primary itself. Reading all logs would take days. So it looks once at
// the likely places, and later at the gaps that the Checkers have passed.
type gapSearch struct {
	term  int64
	began time.Time                       // of the round
	queue []*storage.Log                  // the rest of the round
	open  map[*storage.Log][]kafka.Offset // has an entry once the likely places were listed
	// compacted has the logs that were so in any round. Each cleaner leaves other gaps.
	compacted map[*storage.Log]bool
}

// These values are guesses.
const (
	gapRoundEvery = 10 * time.Second
	probesPerTick = 50
	fetchesPerGap = 16
)

// searchGaps goes on with the round through all logs.
func (r *Repairer) searchGaps() {
	s := &r.gaps
	state := pair.Of(r.o.Replicas.Image())
	if state.Role != pair.Standby || state.Term != s.term || r.o.Primary == nil {
		*s = gapSearch{term: state.Term}
		return
	}
	began := r.o.Now()
	if len(s.queue) == 0 && began.Sub(s.began).Abs() >= gapRoundEvery {
		r.beginGapRound()
	}
	for n := 0; n < probesPerTick && len(s.queue) > 0 && r.o.Now().Sub(began) < Tick; n++ {
		l := s.queue[0]
		switch offsets, listed := s.open[l]; {
		case !listed:
			s.open[l] = l.Health().LikelyGaps()
		case len(offsets) > 0 && r.probeGap(l, offsets[0]):
			s.open[l] = offsets[1:]
		default:
			if len(offsets) > 1 { // an undecided offset must not block the others
				s.open[l] = append(offsets[1:], offsets[0])
			}
			s.queue = s.queue[1:]
		}
	}
}

func (r *Repairer) beginGapRound() {
	s, before := &r.gaps, r.gaps.open
	s.began, s.open = r.o.Now(), map[*storage.Log][]kafka.Offset{}
	wasCompacted := s.compacted
	s.compacted = map[*storage.Log]bool{}
	for _, replica := range r.o.Replicas.All() {
		l := replica.Log()
		if l == nil || l.Compacted() || wasCompacted[l] {
			s.compacted[l] = true
			continue
		}
		offsets, listed := before[l]
		if listed {
			if len(offsets) == 0 {
				offsets = l.Health().TakeScannedGaps()
			}
			s.open[l] = offsets
		}
		if !listed || len(offsets) > 0 {
			s.queue = append(s.queue, l)
		}
	}
	slices.SortFunc(s.queue, func(a, b *storage.Log) int { return cmp.Compare(a.Path(), b.Path()) })
}

// probeGap marks an offset as missing if the log has a gap there, and the primary has records in
// that gap. It reports whether it has found that out.
func (r *Repairer) probeGap(l *storage.Log, offset kafka.Offset) (decided bool) {
	if offset < l.LocalStartOffset() || offset >= l.EndOffset() {
		return true
	}
	own, err := intactBatch(l, offset)
	if err != nil {
		return false
	}
	end := l.EndOffset()
	if own != nil {
		end = own.First
	}
	id := kafka.TopicIDPartition{TopicID: l.TopicID(), Partition: l.Partition().Partition}
	if end <= offset || !r.o.Primary.HasPartition(id) {
		return true
	}
	others, err := r.o.replicasOf(l.Partition(), l.TopicID())
	if err != nil {
		return false
	}
	a := others.Fetch(repair.Primary, offset)
	if len(a.Batches) == 0 {
		return errors.Is(a.Err, kerr.OffsetOutOfRange)
	}
	first := a.Batches[0]
	if first.Last >= end {
		return true
	}
	// The topic may have been compacted before this log was copied, from another replica.
	if compacted, err := others.WasCompacted(repair.Primary); compacted || err != nil {
		return compacted
	}
	if fills, err := primaryFills(others.Fetch, l.EpochAt, offset, end); !fills {
		if err == nil {
			r.o.Log.Info("the primary has records in a gap of this replica, but they don't fill it; readers skip the gap after a switch", "partition", l.Partition(),
				"offsets", text(repair.Span{First: offset, End: end}), "fix", "none if the topic was ever compacted; otherwise see docs/reference/standby.md")
		}
		return err == nil
	}
	return l.Health().RefuteGap(first.Last, r.unpaced) == nil
}

// primaryFills reports whether the primary has all offsets at the ends of a range, in this log's
// leader epochs. A gap there shows a compaction that its leader has only copied. Another epoch
// shows that this log never had the records. A repair would call either a loss.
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
			if epoch, known := epochAt(b.Last); b.First > next || (known && epoch != b.Epoch) {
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
