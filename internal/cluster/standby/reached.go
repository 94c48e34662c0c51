package standby

import (
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// Reached has offsets that a standby's copies have had. Without its source, nothing else would show
// that it has lost a log.
const Reached pair.List = "reached"

// reached returns the next list, or nil. The list is large, so it is only written when an end has
// doubled or fallen.
func reached(v *View) []pair.Fork {
	old, next, due := pair.Index(Reached.Read(v.Image)), []pair.Fork{}, false
	for _, r := range v.Reports {
		had := old[r.TopicIDPartition].End
		due = due || r.End < had || r.End-had > had
		if r.End > 0 {
			next = append(next, pair.Fork{TopicIDPartition: r.TopicIDPartition, End: r.End})
		}
	}
	if !due {
		return nil
	}
	return next
}

// noteFirstRecords returns the command that adds the copies which are no longer empty, or nil. The
// regular write may be a minute away, and waits for all partitions.
func noteFirstRecords(v *View) *Command {
	s := v.State
	if s.Filling || s.Switch != 0 || v.Unchanged < throughInterval+time.Duration(len(v.Reports))*perEntry {
		return nil
	}
	old, next, due := pair.Index(Reached.Read(v.Image)), []pair.Fork{}, false
	for _, r := range v.Reports {
		f, listed := old[r.TopicIDPartition]
		if !listed && r.End > 0 && r.End != pair.UnknownEnd {
			// An election may lower the end, but one record shows that a log was emptied.
			f, listed, due = pair.Fork{TopicIDPartition: r.TopicIDPartition, End: 1}, true, true
		}
		if listed {
			next = append(next, f)
		}
	}
	if !due {
		return nil
	}
	return &Command{State: &s, Reached: next}
}

// markShrunk finds the copies that have lost records which the source isn't known to have lost.
func markShrunk(img *metadata.Image, reports []Report) {
	had := pair.Index(Reached.Read(img))
	for i := range reports {
		r := &reports[i]
		end := max(had[r.TopicIDPartition].End, r.Had)
		sourceShrank := 0 <= r.SourceEnd && r.SourceEnd < end
		if r.End < end && r.Truncated == 0 && !sourceShrank {
			r.Shrunk, r.SourceEnd = true, max(r.SourceEnd, end)
		}
	}
}
