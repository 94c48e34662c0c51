package tiered

// After an unclean election, finished segments may have committed records that the new leader
// lacks. They are the remote counterpart of .diverged files, and stay until an operator releases
// them. The log's epochs show which ones they are, but only until the log start has passed them.
// So the leader writes it into the catalogue, before it applies retention.

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
)

// Fork says whether a segment has records that its partition has lost.
type Fork struct {
	State  ForkState
	From   kafka.Offset      // the first of these records
	Leader kafka.LeaderEpoch // the epoch of the leader that has judged it
}

// ForkState is stored in the catalogue.
type ForkState uint8

// The states of a Fork.
const (
	NotForked ForkState = iota
	ForkKept
	ForkReleased // the segment goes when the log start has passed it
)

// Kept reports whether a segment is exempt from retention.
func (s *Segment) Kept() bool { return s.State == CopyFinished && s.Fork.State == ForkKept }

// ForkID is the id in a record that sets the Fork of a segment. Like SweepID, Kafka ignores it.
var ForkID = kafka.UUID([]byte("highwater: fork."))

// forkNote is the custom metadata of such a record, in big-endian order.
type forkNote struct {
	Segment kafka.UUID
	Fork    Fork
}

// ForkRecord returns the record that sets the Fork of a segment.
func ForkRecord(s *Segment, f Fork) Segment {
	note, _ := binary.Append(nil, binary.BigEndian, forkNote{s.ID, f}) // all fields have fixed sizes
	return Segment{Partition: s.Partition, ID: ForkID, State: DeleteStarted, Custom: note}
}

// ReleaseRecord returns the record with which an operator gives up a kept segment.
func ReleaseRecord(s *Segment) Segment {
	return ForkRecord(s, Fork{ForkReleased, s.Fork.From, s.Fork.Leader})
}

// applyFork ignores a late record of an earlier leader, and one that would undo a release.
func (c *Catalog) applyFork(r *Record) {
	var note forkNote
	if _, err := binary.Decode(r.Custom, binary.BigEndian, &note); err != nil || note.Fork.State > ForkReleased {
		return
	}
	s := c.Segment(r.Partition, note.Segment)
	if s == nil || !s.Fork.yieldsTo(note.Fork.Leader) {
		return
	}
	changed := *s
	changed.Fork = note.Fork
	c.replace(&changed)
}

// NewForks returns copies of the segments whose Fork the leader of an epoch must change. A second
// unclean election can bring records back, or lose more of them.
func (v *View) NewForks(start kafka.Offset, leader kafka.LeaderEpoch) (out []Segment) {
	for _, s := range v.Segments {
		if !v.canJudge(s, start, leader) {
			continue
		}
		p, wasForked := v.spanOf(s), s.Fork.State != NotForked
		from := max(p.From, p.End, start)
		regained := s.Kept() && p.End > s.Fork.From
		switch changed := *s; {
		case p.Whole() && wasForked:
			changed.Fork = Fork{Leader: leader}
			out = append(out, changed)
		case !p.Whole() && (!wasForked || from < s.Fork.From || regained):
			changed.Fork = Fork{ForkKept, from, leader}
			out = append(out, changed)
		}
	}
	return out
}

// canJudge reports whether a leader knows if its log has the last record of a finished segment.
func (v *View) canJudge(s *Segment, start kafka.Offset, leader kafka.LeaderEpoch) bool {
	_, hasEpoch := v.History.At(s.Last)
	known := s.Last >= start && (hasEpoch || s.Last >= v.History.End)
	ofEarlierLeader := s.Epochs[len(s.Epochs)-1].Epoch < leader
	return s.State == CopyFinished && known && ofEarlierLeader && s.Fork.yieldsTo(leader)
}

// yieldsTo reports whether the leader of an epoch may change f.
func (f Fork) yieldsTo(leader kafka.LeaderEpoch) bool {
	if leader == f.Leader {
		return f.State != ForkReleased
	}
	return leader > f.Leader
}

// Diverged returns the lost parts of the kept segments.
func (l *Listing) Diverged() (out []Span) {
	for _, s := range l.Segments {
		if s.Kept() {
			out = append(out, Span{s, s.Fork.From, s.Last + 1})
		}
	}
	return out
}

// Branch is a run of lost records that one log has had.
type Branch struct {
	tieredmsg.Range
	Epoch kafka.LeaderEpoch // of the last record
	Spans []Span            // without gaps or overlaps
}

// Branches returns the lost records of the kept segments that belong to a history. others are the
// segments that have further records.
func (h History) Branches(kept []*Segment) (all []Branch, others []*Segment) {
	var spans []Span
	for _, s := range kept {
		p := h.spanOf(s)
		if !p.Whole() {
			others = append(others, s)
		}
		p.From = s.Fork.From
		if p.From < p.End {
			spans = append(spans, p)
		}
	}
	slices.SortStableFunc(spans, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, p := range outermost(spans) {
		if n := len(all); n == 0 || p.From > all[n-1].Last+1 {
			all = append(all, Branch{Range: tieredmsg.Range{First: p.From, Last: p.From - 1}})
		}
		b := &all[len(all)-1]
		b.Spans = append(b.Spans, Span{p.Segment, b.Last + 1, p.End})
		b.Last = p.End - 1
		b.Epoch, _ = h.At(b.Last)
	}
	return all, others
}
