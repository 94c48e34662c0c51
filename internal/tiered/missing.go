package tiered

// A store can lose objects. A replica that still has their records then uploads those again, as a
// new segment. The old entry stays until it expires, because a broker with a wrong bucket, prefix
// or key pair misses objects that exist, and that others rely on. So each broker finds out for
// itself which segments are missing, and its views prefer the others.

import (
	"cmp"
	"iter"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// SetMissing notes what this broker's store has said about a finished segment.
func (c *Catalog) SetMissing(p Partition, id kafka.UUID, missing bool) {
	if s := c.Segment(p, id); s != nil && s.State == CopyFinished && s.Missing != missing {
		changed := *s
		changed.Missing = missing
		c.replace(&changed)
	}
}

// SetDoubted changes Segment.Doubted.
func (c *Catalog) SetDoubted(p Partition, id kafka.UUID, offset *kafka.Offset) {
	if s := c.Segment(p, id); s != nil && s.State == CopyFinished {
		changed := *s
		changed.Doubted = offset
		c.replace(&changed)
	}
}

func (c *Catalog) replace(s *Segment) {
	e := c.partitions[s.Partition.Key()]
	e.segments[s.ID], e.listing = s, nil
}

// isHandier reports whether s is the better of two segments with the same record.
func (s *Segment) isHandier(o *Segment) bool {
	if s.Missing != o.Missing {
		return o.Missing
	}
	return s.Last < o.Last
}

// choose is like outermost, but takes a missing segment only for the offsets that no other has.
func choose(all []Span) []Span {
	var present, missing []Span
	for _, p := range all {
		if p.Missing {
			missing = append(missing, p)
		} else {
			present = append(present, p)
		}
	}
	others := &View{Spans: outermost(present)}
	var pieces []Span
	var done kafka.Offset
	for _, p := range missing {
		for from := others.Covered(max(p.From, done)); from < p.End; from = others.Covered(done) {
			done = p.End
			if next := others.After(from); len(next) > 0 {
				done = min(done, next[0].From)
			}
			pieces = append(pieces, Span{p.Segment, from, done})
		}
	}
	chosen := append(others.Spans, pieces...)
	slices.SortFunc(chosen, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	return chosen
}

// Within returns the spans with offsets in [from, end), whether they serve reads or replace local
// records. Those are the same, unless segments are doomed.
func (v *View) Within(from, end kafka.Offset) (out []Span) {
	lists := [][]Span{v.Spans, v.lasting}
	for i, spans := range lists {
		for _, p := range (&View{Spans: spans}).After(from) {
			if max(p.From, from) >= end {
				break
			}
			if served, _ := v.Find(p.From); i == 0 || served != p {
				out = append(out, p)
			}
		}
	}
	return out
}

// Unreadable returns the parts of [from, end) that only missing segments have.
func (v *View) Unreadable(from, end kafka.Offset) (out []Span) {
	for _, p := range v.Within(from, end) {
		if p.Missing {
			out = append(out, Span{p.Segment, max(p.From, from), min(p.End, end)})
		}
	}
	return out
}

// Replaces reports whether other finished segments, which aren't missing, have all records of s.
func (l *Listing) Replaces(s *Segment) bool { return replaces(slices.Values(l.Segments), s, false) }

func replaces(all iter.Seq[*Segment], s *Segment, evenIfMissing bool) bool {
	others := &Listing{end: s.Last + 1}
	for o := range all {
		if o.ID != s.ID && o.Start <= s.Last && o.Last >= s.Start && (evenIfMissing || !o.Missing) {
			others.Segments = append(others.Segments, o)
		}
	}
	return NewView(others, s.history()).Covered(max(s.Start, s.Epochs[0].Start)) > s.Last
}
