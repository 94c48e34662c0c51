package standby

import (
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

// MarkShrunk finds the copies that have lost records which the source isn't known to have lost.
func MarkShrunk(img *metadata.Image, reports []Report) {
	had := pair.Index(Reached.Read(img))
	for i := range reports {
		r := &reports[i]
		end := had[r.TopicIDPartition].End
		sourceShrank := 0 <= r.SourceEnd && r.SourceEnd < end
		if r.End < end && r.Truncated == 0 && !sourceShrank {
			r.Shrunk, r.SourceEnd = true, max(r.SourceEnd, end)
		}
	}
}
