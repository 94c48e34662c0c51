package tiered

// Retention never deletes a remote segment. It only moves the log start offset, and a segment goes
// once it lies below that. So no reader can be promised a record that is being deleted.

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Retention has a topic's limits for both tiers together. -1 means no limit.
type Retention struct{ Millis, Bytes int64 }

// NewStart returns the log start offset that a leader should have. pending is the size of the local
// records from Uploaded(m.LocalStart) on, and now is in milliseconds.
func (v *View) NewStart(m Marks, r Retention, pending, now int64) kafka.Offset {
	start, uploaded := v.afterDeleted(m), v.Uploaded(m.LocalStart)
	needed := kafka.NoOffset
	if r.Bytes >= 0 {
		needed = v.newestBytes(uploaded, r.Bytes-pending)
	}
	for _, p := range v.After(start) {
		// The age of records without an entry is unknown. Their size can only add to the excess.
		followsGap := p.From > start
		old := !followsGap && r.Millis >= 0 && p.MaxTimestamp < now-r.Millis
		retained := !old && p.End > needed
		if p.End > min(uploaded, m.HighWatermark) || retained {
			break
		}
		start = p.End
	}
	return start
}

// afterDeleted passes over the offsets in neither tier, if an earlier leader or a sweep has deleted
// them. The catalogue must say so. That it lacks them is no evidence, because it may have been
// lost.
func (v *View) afterDeleted(m Marks) kafka.Offset {
	start, deleted := m.Start, v.DeletedEnd()
	for hole := v.Covered(start); hole < min(deleted, m.LocalStart); hole = v.Covered(start) {
		start = min(deleted, v.HoleEnd(hole, m))
	}
	return start
}

// DeletedEnd returns the offset after the log's last record in a segment that was deleted, or 0.
func (v *View) DeletedEnd() (deleted kafka.Offset) {
	for i, e := range v.History.Epochs {
		if end := v.deleted[e.Epoch]; end > e.Start {
			deleted = max(deleted, min(end, v.History.endOf(i)))
		}
	}
	return deleted
}

// isDuplicate reports whether a finished segment goes out of turn, and others have all its records.
// That happens to an upload that finished just as it was given up. Its deletion is no evidence that
// the log starts above it.
func (e *entries) isDuplicate(s *Segment) bool {
	for _, end := range e.deleted { // any order
		if end >= s.Start {
			return false
		}
	}
	return replaces(maps.Values(e.segments), s, true) // any order
}

// Gaps returns the ranges below the local start that the catalogue neither lists nor shows to be
// deleted. Their spans have no segment.
func (v *View) Gaps(m Marks) (gaps []Span) {
	for from := v.Covered(v.afterDeleted(m)); from < m.LocalStart; {
		end := v.HoleEnd(from, m)
		gaps, from = append(gaps, Span{From: from, End: end}), v.Covered(end)
	}
	return gaps
}

// HoleEnd returns the first readable offset after one that is in neither tier.
func (v *View) HoleEnd(offset kafka.Offset, m Marks) kafka.Offset {
	if later := v.After(offset); len(later) > 0 {
		return min(m.LocalStart, later[0].From)
	}
	return m.LocalStart
}

// newestBytes returns an offset from which the records below end have at least n bytes, or -1. The
// catalogue doesn't say how many bytes two segments share, so only the later one counts.
func (v *View) newestBytes(end kafka.Offset, n int64) kafka.Offset {
	for _, p := range slices.Backward(v.Spans) {
		if n > 0 && p.Whole() && p.End <= end {
			end, n = p.Start, n-int64(p.Size)
		}
	}
	if n > 0 {
		return kafka.NoOffset
	}
	return end
}

// Obsolete returns the segments that the leader of an epoch may delete, oldest first. It holds even
// if that leader has been replaced, or the view is out of date.
func (v *View) Obsolete(start, localStart kafka.Offset, leader kafka.LeaderEpoch) (out []*Segment) {
	for _, s := range v.Segments {
		// After an unclean election, a later leader may use the offsets below start again.
		expired := s.Last < start && s.Epochs[len(s.Epochs)-1].Epoch <= leader
		abandoned := s.State == CopyStarted && v.replaced(s, start, localStart)
		unneeded := expired && !s.Kept()
		if unneeded || abandoned || s.State == DeleteStarted {
			out = append(out, s)
		}
	}
	return out
}

// replaced reports whether finished segments have all records of an unfinished one. Until then it
// must stay: it may finish at any moment, and replicas then delete their copies.
func (v *View) replaced(s *Segment, start, localStart kafka.Offset) bool {
	p := v.spanOf(s)
	from := max(p.From, start)
	from = max(from, min(v.Covered(from), localStart)) // doomed segments there get no replacement
	return p.Whole() && v.Uploaded(from) >= p.End && len(v.Unreadable(from, p.End)) == 0
}
