package tiered

import (
	"slices"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
)

// History has the leader epochs of a log or a segment. A leader writes each offset once in its
// epoch. So two histories with the same epoch at an offset have the same records up to there.
type History struct {
	Epochs []Epoch // ascending
	End    kafka.Offset
}

func (s *Segment) history() History { return History{s.Epochs, s.Last + 1} }

// At returns the epoch of an offset.
func (h History) At(offset kafka.Offset) (kafka.LeaderEpoch, bool) {
	n := sort.Search(len(h.Epochs), func(i int) bool { return h.Epochs[i].Start > offset })
	if n == 0 || offset >= h.End {
		return kafka.NoLeaderEpoch, false
	}
	return h.Epochs[n-1].Epoch, true
}

// mayLackEpochsIn returns the runs of damaged offsets in which an unknown epoch may begin, because
// recovery takes the epochs from the batches. An intact batch of the same epoch after a run proves
// that none does. damaged must ascend.
func (h History) mayLackEpochsIn(damaged []tieredmsg.Range) (runs []tieredmsg.Range) {
	for _, d := range damaged {
		if n := len(runs); n > 0 && d.First <= runs[n-1].Last+1 {
			runs[n-1].Last = max(runs[n-1].Last, d.Last)
		} else {
			runs = append(runs, d)
		}
	}
	return slices.DeleteFunc(runs, func(r tieredmsg.Range) bool {
		first, _ := h.At(r.First)
		next, known := h.At(r.Last + 1)
		return known && next == first
	})
}

// Between returns the epochs with offsets in [from, end). None begins below from.
func (h History) Between(from, end kafka.Offset) (out []Epoch) {
	for i, e := range h.Epochs {
		e.Start = max(e.Start, from)
		if e.Start < min(h.endOf(i), end) {
			out = append(out, e)
		}
	}
	return out
}

func (h History) endOf(i int) kafka.Offset {
	if i+1 < len(h.Epochs) {
		return min(h.Epochs[i+1].Start, h.End)
	}
	return h.End
}

// commonEnd returns the offset after the last record that both are known to have, or 0.
func (h History) commonEnd(o History) kafka.Offset {
	for j := len(o.Epochs) - 1; j >= 0; j-- {
		i := sort.Search(len(h.Epochs), func(i int) bool { return h.Epochs[i].Epoch >= o.Epochs[j].Epoch })
		if i == len(h.Epochs) || h.Epochs[i].Epoch != o.Epochs[j].Epoch {
			continue
		}
		if end := min(h.endOf(i), o.endOf(j)); end > max(h.Epochs[i].Start, o.Epochs[j].Start) {
			return end
		}
	}
	return 0
}
