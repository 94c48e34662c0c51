package standby

import (
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// ReachedEnds has offsets that a standby's copies have had. Without its source, nothing else would
// show that it has lost a log.
const ReachedEnds pair.List = "reached"

// reached returns the next list, or nil. The list is large, so it is only written when an end has
// doubled or fallen.
func reached(v *View) []pair.Fork {
	old, next, due := pair.Index(ReachedEnds.Read(v.Image)), []pair.Fork{}, false
	for _, r := range v.Reports {
		had := old[r.TopicIDPartition].EndOffset
		due = due || r.EndOffset < had || r.EndOffset-had > had
		if r.EndOffset > 0 {
			next = append(next, pair.Fork{TopicIDPartition: r.TopicIDPartition, EndOffset: r.EndOffset})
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
	if s.CopyIncomplete || s.SwitchAttempt != 0 || v.StateAge < progressInterval+time.Duration(len(v.Reports))*perEntry {
		return nil
	}
	old, next, due := pair.Index(ReachedEnds.Read(v.Image)), []pair.Fork{}, false
	for _, r := range v.Reports {
		f, listed := old[r.TopicIDPartition]
		if !listed && r.EndOffset > 0 && r.EndOffset != pair.UnknownEnd {
			// An election may lower the end, but one record shows that a log was emptied.
			f, listed, due = pair.Fork{TopicIDPartition: r.TopicIDPartition, EndOffset: 1}, true, true
		}
		if listed {
			next = append(next, f)
		}
	}
	if !due {
		return nil
	}
	return &Command{State: &s, ReachedEnds: next}
}

// markLostRecords finds the copies that have lost records which the source isn't known to have
// lost.
func markLostRecords(img *metadata.Image, reports []Report) {
	had := pair.Index(ReachedEnds.Read(img))
	for i := range reports {
		r := &reports[i]
		end := max(had[r.TopicIDPartition].EndOffset, r.LostEndOffset)
		sourceShrank := 0 <= r.SourceHighWatermark && r.SourceHighWatermark < end
		if r.EndOffset < end && r.TruncatedAt == 0 && !sourceShrank {
			r.LostRecords, r.SourceHighWatermark = true, max(r.SourceHighWatermark, end)
		}
	}
}
