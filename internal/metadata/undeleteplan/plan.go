package undeleteplan

import (
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// Survey has the kept topics, with the copies of all brokers that have reported.
type Survey struct {
	undelete.Report
	// Settled means that each of these brokers knows each deletion. Until then, a plan may miss
	// the best copy.
	Settled bool
}

// NewSurvey merges the brokers' reports.
func NewSurvey(reports []undelete.Report) Survey {
	all := undelete.Merge(reports)
	lagging := slices.ContainsFunc(all.Topics, func(f undelete.Found) bool { return len(f.Answered) < len(reports) })
	return Survey{all, !lagging}
}

// Narrow drops all topics but the one with an id.
func (s *Survey) Narrow(id string) {
	s.Topics = slices.DeleteFunc(s.Topics, func(f undelete.Found) bool { return f.ID.String() != id })
}

// The refusals.
var (
	ErrNotKept   = errors.New("no such topic is kept")
	ErrAmbiguous = errors.New("several topics had this name")
	ErrNameTaken = errors.New("another topic has the name now")
)

// Topic returns the only topic. It never guesses among several, because a purge is final.
func (s *Survey) Topic() (*undelete.Found, error) {
	switch len(s.Topics) {
	case 0:
		return nil, ErrNotKept
	case 1:
		return &s.Topics[0], nil
	}
	return nil, ErrAmbiguous
}

// Purge returns the command that erases a topic.
func Purge(f *undelete.Found) undelete.Command {
	return undelete.Command{Deletion: f.Deletion(), Purge: true}
}

// Plan restores a topic.
type Plan struct {
	undelete.Command
	Doubts []Doubt // by partition
	// MayLackUploads means that a partition may take no writes until highwater tiered resume.
	MayLackUploads bool
	// MayReuseOffsets means that new records may get offsets which a group has passed.
	MayReuseOffsets bool
}

// Safe reports whether the plan brings back every committed record. Otherwise it needs --force.
func (p *Plan) Safe() bool { return p.Doubts == nil }

// Doubt says why a partition may lack records.
type Doubt struct {
	Partition int
	Cause     Cause
	Away      []kafka.BrokerID // have not reported, and may have a better copy
}

// Cause is the kind of a Doubt.
type Cause int8

// The causes.
const (
	OnlyUploads Cause = iota // no disk has a copy of the tiered partition
	NoCopy
	Damaged   // the source was in sync, but its copy is damaged or outdated
	OutOfSync // the source was not in sync
)

// Restore plans a restoration under a name. holder is the topic that has this name now, or zero.
func Restore(f *undelete.Found, name string, holder kafka.TopicID) (*Plan, error) {
	if !holder.IsZero() && holder != f.ID {
		return nil, ErrNameTaken
	}
	sources, _ := f.Plan()
	p := &Plan{Command: undelete.Command{Deletion: f.Deletion(), Name: name, Sources: sources}}
	for i, s := range sources {
		if !s.Complete {
			p.Doubts = append(p.Doubts, doubtAbout(f, i, s))
		}
	}
	p.MayLackUploads, p.MayReuseOffsets = !p.Safe() && f.Tiered(), !p.Safe() && !f.Tiered()
	return p, nil
}

func doubtAbout(f *undelete.Found, partition int, s undelete.Source) Doubt {
	p := f.Partitions[partition]
	cause, better := OutOfSync, p.InSync
	switch {
	case s.Missing && f.Tiered():
		cause, better = OnlyUploads, p.Replicas
	case s.Missing:
		cause, better = NoCopy, p.Replicas
	case slices.Contains(p.InSync, s.Broker):
		cause = Damaged
	}
	away := slices.DeleteFunc(slices.Clone(better), func(id kafka.BrokerID) bool { return slices.Contains(f.Answered, id) })
	return Doubt{partition, cause, away}
}
