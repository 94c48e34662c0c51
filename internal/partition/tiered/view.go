package tiered

import (
	"cmp"
	"slices"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
)

// View says which records of one log are in remote storage. It never changes.
//
// Kafka remembers the highest offset that was ever uploaded, and trusts it after the segments are
// deleted. A View has no such number. Every answer comes from the segments that exist.
type View struct {
	*Listing
	History History
	// Spans ascend in both offsets. Neighbors overlap if replicas have rolled at different places.
	Spans []Span
}

// Span is the part of a finished segment that belongs to a log: the offsets in [From, End). After
// an unclean election, the segment may go on with records that the log doesn't have.
type Span struct {
	*Segment
	From, End kafka.Offset
}

// NewView joins a listing with the history of a log. It returns old, which may be nil, if that
// is still right.
func NewView(l *Listing, h History, old *View) *View {
	h.End = min(h.End, l.end) // appends beyond it change nothing
	if old != nil && old.Listing == l && old.History.End == h.End && slices.Equal(old.History.Epochs, h.Epochs) {
		return old
	}
	var all []Span
	for _, s := range l.Segments {
		if p := h.spanOf(s); s.State == CopyFinished && p.From < p.End {
			all = append(all, p)
		}
	}
	slices.SortStableFunc(all, func(a, b Span) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(b.End, a.End)) })
	v := &View{Listing: l, History: h, Spans: all[:0]}
	for _, p := range all {
		if n := len(v.Spans); n == 0 || p.End > v.Spans[n-1].End {
			v.Spans = append(v.Spans, p)
		}
	}
	return v
}

func (h History) spanOf(s *Segment) Span {
	return Span{s, max(s.Start, s.Epochs[0].Start), h.commonEnd(s.history())}
}

// Whole reports whether the log has the segment's last record.
func (p Span) Whole() bool { return p.End == p.Last+1 }

// After returns the spans that end above an offset.
func (v *View) After(offset kafka.Offset) []Span {
	return v.Spans[sort.Search(len(v.Spans), func(i int) bool { return v.Spans[i].End > offset }):]
}

// Find returns the last span that has an offset.
func (v *View) Find(offset kafka.Offset) (Span, bool) {
	n := sort.Search(len(v.Spans), func(i int) bool { return v.Spans[i].From > offset })
	if n == 0 || v.Spans[n-1].End <= offset {
		return Span{}, false
	}
	return v.Spans[n-1], true
}

// Covered returns the first offset, from the given one on, that isn't in remote storage. From the
// local start, that is where the next upload begins, and up to where local segments may go.
func (v *View) Covered(offset kafka.Offset) kafka.Offset {
	for _, p := range v.After(offset) {
		if p.From > offset {
			break
		}
		offset = p.End
	}
	return offset
}

// LastWhole returns the finished segment that ends last within the log, or nil.
func (v *View) LastWhole() (last *Segment) {
	for _, s := range v.Segments {
		if s.State == CopyFinished && v.History.spanOf(s).Whole() && (last == nil || s.Last > last.Last) {
			last = s
		}
	}
	return last
}

// Marks are the offsets of a log.
type Marks struct{ Start, LocalStart, HighWatermark kafka.Offset }

// Highest returns the offset before the next upload if that was ever uploaded, or else -1. It
// answers ListOffsets.
func (v *View) Highest(m Marks) kafka.Offset {
	last := v.Covered(m.LocalStart) - 1
	if _, ok := v.Find(last); ok {
		return last
	}
	highest := kafka.NoOffset
	for _, end := range v.deleted { // any order
		if end <= m.Start {
			highest = max(highest, end-1)
		}
	}
	return highest
}
