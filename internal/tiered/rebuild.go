package tiered

// Each manifest in the store repeats its segment's entry. This file decides which of them go back
// into a catalogue that has lost entries.
//
// An entry shows no record by itself: a log serves only what lies above its start, and within its
// leader epochs. So a partition without a leader gets all entries back, even of two histories.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Verdict says what becomes of a complete segment in the store that isn't listed as finished.
type Verdict int8

// The verdicts. Only the first one changes anything.
const (
	Relist      Verdict = iota
	BelowStart          // retention or an operator has deleted its records
	Truncated           // the log has other records at its offsets, or ends before them
	Superfluous         // other segments or the leader's disk have its records
)

// LeaderLog describes the log of a partition's leader.
type LeaderLog struct {
	Start, LocalStart kafka.Offset
	History           History
}

// Judge returns a verdict for each of the found segments. log is nil if there is no leader.
//
// An upload may have failed its last check after its manifest was written. It is then repeated, so
// found must have the newest upload first. For the same reason no found segment stands in for
// records that the leader can upload again.
func (l *Listing) Judge(found []*Segment, log *LeaderLog) []Verdict {
	verdicts, listed := make([]Verdict, len(found)), l.finished()
	for i, s := range found {
		from, end := s.first(), s.Last+1
		if log != nil {
			from, end = max(from, log.Start), log.sharedEnd(s)
		}
		switch covered := viewOfSegments(overlapping(listed, s), s.history()).Covered(from); {
		case from > s.Last:
			verdicts[i] = BelowStart
		case from >= end:
			verdicts[i] = Truncated
		case covered >= end, log != nil && covered >= log.LocalStart:
			verdicts[i] = Superfluous
		default:
			listed = append(listed, s)
		}
	}
	return verdicts
}

// sharedEnd returns the offset after the segment's last record that may belong to the log. A log
// that has lost its older epochs restores them from the listed segments.
func (l *LeaderLog) sharedEnd(s *Segment) kafka.Offset {
	shared := l.History.commonEnd(s.history())
	if known := l.History.Epochs; len(known) > 0 && s.Epochs[0].Epoch <= known[0].Epoch {
		return max(shared, min(s.Last+1, known[0].Start))
	}
	return shared
}

// Overlap names a record that two segments should both have, because their epochs agree.
type Overlap struct {
	A, B   *Segment
	Offset kafka.Offset
}

// Overlaps returns the records that must be compared before segments are listed again. A copy of a
// cluster can upload other records with the same offsets and epochs. Its only segments that overlap
// with the original's may be those that seem superfluous.
func (l *Listing) Overlaps(found []*Segment, verdicts []Verdict) (all []Overlap) {
	if !slices.Contains(verdicts, Relist) {
		return nil
	}
	others := slices.Concat(l.finished(), found)
	for i, s := range found {
		if verdicts[i] != Relist && verdicts[i] != Superfluous {
			continue
		}
		others = slices.DeleteFunc(others, func(o *Segment) bool { return o == s })
		all = append(all, overlapsAmong(others, s)...)
	}
	return all
}

// OverlapsOf is like Overlaps, for one segment and the listed ones.
func (l *Listing) OverlapsOf(s *Segment) []Overlap { return overlapsAmong(l.finished(), s) }

func overlapsAmong(others []*Segment, s *Segment) (all []Overlap) {
	for _, o := range overlapping(others, s) {
		if end := s.history().commonEnd(o.history()); end > 0 {
			all = append(all, Overlap{s, o, end - 1})
		}
	}
	return all
}

// With returns the listing as it would be with further finished segments.
func (l *Listing) With(more []*Segment) *Listing {
	out := &Listing{Segments: slices.Concat(l.Segments, more), deleted: l.deleted, end: l.end}
	for _, s := range more {
		out.end = max(out.end, s.Last+1)
	}
	return out
}

// finished leaves out the segments that are known to be missing.
func (l *Listing) finished() []*Segment {
	return slices.DeleteFunc(slices.Clone(l.Segments), func(s *Segment) bool { return s.State != CopyFinished || s.Missing })
}

// first returns the first offset that wasn't deleted yet when the segment was uploaded.
func (s *Segment) first() kafka.Offset { return max(s.Start, s.Epochs[0].Start) }

func overlapping(all []*Segment, s *Segment) (out []*Segment) {
	for _, o := range all {
		if o.Start <= s.Last && s.Start <= o.Last {
			out = append(out, o)
		}
	}
	return out
}

func viewOfSegments(segments []*Segment, h History) *View {
	return NewView(nothing.With(segments), h)
}

// Holes returns the ranges of the log that are in neither tier.
func (l *LeaderLog) Holes(listing *Listing) []Span {
	if len(l.History.Epochs) == 0 {
		return nil
	}
	v, m := NewView(listing, l.History), Marks{Start: max(l.Start, l.History.Epochs[0].Start), LocalStart: l.LocalStart}
	return append(v.Gaps(m), v.Unreadable(m.Start, m.LocalStart)...)
}

// AskHistory finds a leader's epochs, from its current one back. ask is OffsetForLeaderEpoch, which
// answers for all epochs before the log's first with that one's start.
func AskHistory(current kafka.LeaderEpoch, ask func(kafka.LeaderEpoch) (kafka.OffsetAndEpoch, error)) (h History, _ error) {
	last, err := ask(current)
	for h.End = last.Offset; err == nil && last.Offset > 0; {
		var before kafka.OffsetAndEpoch
		if last.Epoch > 0 {
			before, err = ask(last.Epoch - 1)
			before.Epoch = min(before.Epoch, last.Epoch-1)
		}
		if hasRecords := before.Offset < last.Offset; !hasRecords && last.Epoch != current {
			break
		}
		h.Epochs, last = append(h.Epochs, Epoch{last.Epoch, max(before.Offset, 0)}), before
	}
	slices.Reverse(h.Epochs)
	return h, err
}

// Relisting returns the values of the records that list a segment as finished.
func (c *Catalog) Relisting(s *Segment) (values [][]byte, _ error) {
	started := *s
	started.State, started.Custom = CopyStarted, nil
	steps := []*Segment{&started, s}
	if c.Segment(s.Partition, s.ID) != nil {
		steps = steps[1:]
	}
	for _, step := range steps {
		value, err := Encode(step)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}
