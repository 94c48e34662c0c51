package tiered

import (
	"cmp"
	"slices"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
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
	// lasting is like Spans, without the doomed segments.
	lasting []Span
	doubted []tieredmsg.Range // see History.mayLackEpochsIn
}

// Span is the part of a finished segment that belongs to a log: the offsets in [From, End). After
// an unclean election, the segment may go on with records that the log doesn't have.
type Span struct {
	*Segment
	From, End kafka.Offset
}

// NewView joins a listing with the history of a log.
func NewView(l *Listing, h History) *View { return NewViewWithDamage(l, h, nil, nil) }

// NewViewWithDamage is NewView for a log that may have damaged records. It returns old, which may
// be nil, if that is still right.
func NewViewWithDamage(l *Listing, h History, damaged []tieredmsg.Range, old *View) *View {
	doubted := h.mayLackEpochsIn(damaged)
	h.End = min(h.End, l.end) // appends beyond it change nothing
	sameHistory := old != nil && old.History.End == h.End && slices.Equal(old.History.Epochs, h.Epochs)
	if sameHistory && old.Listing == l && slices.Equal(old.doubted, doubted) {
		return old
	}
	v := &View{Listing: l, History: h, doubted: doubted}
	var all []Span
	for _, s := range l.Segments {
		if p := v.spanOf(s); s.State == CopyFinished && p.From < p.End {
			all = append(all, p)
		}
	}
	slices.SortStableFunc(all, func(a, b Span) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(b.End, a.End)) })
	v.Spans = choose(all)
	v.lasting = v.Spans
	if rest := slices.DeleteFunc(all, func(p Span) bool { return p.Doomed }); len(rest) < len(all) {
		v.lasting = choose(rest)
	}
	return v
}

// outermost returns those of the sorted spans that no earlier one contains.
func outermost(all []Span) (out []Span) {
	for _, p := range all {
		if n := len(out); n == 0 || p.End > out[n-1].End {
			out = append(out, p)
		}
	}
	return out
}

func (h History) spanOf(s *Segment) Span {
	return Span{s, max(s.Start, s.Epochs[0].Start), h.commonEnd(s.history())}
}

// spanOf trusts a segment's Fork more than doubted epochs. The log may have missed the epoch that
// has replaced the lost records.
func (v *View) spanOf(s *Segment) Span {
	p := v.History.spanOf(s)
	overlapsLostRecords := func(d tieredmsg.Range) bool { return d.First < p.End && d.Last >= s.Fork.From }
	if s.Fork.State != NotForked && slices.ContainsFunc(v.doubted, overlapsLostRecords) {
		p.End = min(p.End, s.Fork.From)
	}
	return p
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

// Covered returns the first offset, from the given one on, that isn't in remote storage.
func (v *View) Covered(offset kafka.Offset) kafka.Offset {
	for _, p := range v.After(offset) {
		if p.From > offset {
			break
		}
		offset = p.End
	}
	return offset
}

// Uploaded is like Covered, without the doomed segments. From the local start, that is where the
// next upload begins.
func (v *View) Uploaded(offset kafka.Offset) kafka.Offset {
	return (&View{Spans: v.lasting}).Covered(offset)
}

// Replacing returns the spans because of which a replica may drop local records. A leader can't
// upload again what it doesn't have. So a follower also takes the doomed segments that its leader
// has passed over; otherwise its disk would fill.
func (v *View) Replacing(leads bool) []Span {
	if n := len(v.lasting); n > 0 && !leads {
		return v.Spans[:len(v.Spans)-len(v.After(v.lasting[n-1].End))]
	}
	return v.lasting
}

// LastWhole returns the finished segment that ends last within the log and isn't missing, or nil.
func (v *View) LastWhole() (last *Segment) {
	for _, s := range v.Segments {
		if s.State == CopyFinished && !s.Missing && v.spanOf(s).Whole() && (last == nil || s.Last > last.Last) {
			last = s
		}
	}
	return last
}

// MissedEpochs returns the leader epochs that uploads show in [from, end), where the log's history
// has a lower one. A span has all of the log's records up to its end, so the uploads are right.
func (v *View) MissedEpochs(from, end kafka.Offset) (missed []Epoch) {
	for _, p := range v.After(from) {
		if p.From >= end {
			break
		}
		for _, e := range p.history().Between(max(from, p.From), min(end, p.End)) {
			if own, known := v.History.At(e.Start); known && own < e.Epoch {
				missed = append(missed, e)
			}
		}
	}
	return missed
}

// Marks are the offsets of a log.
type Marks struct{ Start, LocalStart, HighWatermark kafka.Offset }

// Highest returns the offset before the next upload if that was ever uploaded, or else -1. It
// answers ListOffsets.
func (v *View) Highest(m Marks) kafka.Offset {
	last := v.Uploaded(m.LocalStart) - 1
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
