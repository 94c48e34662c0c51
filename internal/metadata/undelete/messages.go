package undelete

// These are the queries and answers of KeptTopics, Undelete and KeptOutcome in package calls.

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Query asks a broker for its kept topics.
type Query struct {
	Name string // empty for all
}

// Report answers a Query.
type Report struct {
	Denied    bool
	Broker    kafka.BrokerID
	Offset    kafka.Offset // of the broker's metadata
	Retention int64        // in milliseconds
	Topics    []Found
}

// Until returns when a topic's time is up, in milliseconds.
func (r Report) Until(t Topic) int64 {
	return t.Deleted + max(r.Retention, t.Retention, t.AtLeast)
}

// Found is a kept topic with its copies.
type Found struct {
	Topic
	Layout
	Copies   []Copy
	Answered []kafka.BrokerID // the brokers that know of the deletion, with or without copies
	// Cut is the time of a promotion's cut that the restoration will apply, in milliseconds, or 0.
	Cut int64 `json:",omitempty"`
}

// Merge returns the report with the newest metadata, and adds the copies of the others. Its topics
// are sorted by name, and then by the time of their deletion.
func Merge(reports []Report) (all Report) {
	if len(reports) == 0 {
		return all
	}
	all = slices.MaxFunc(reports, func(a, b Report) int { return cmp.Compare(a.Offset, b.Offset) })
	all.Topics = slices.SortedFunc(slices.Values(all.Topics), func(a, b Found) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Deleted, b.Deleted))
	})
	byID := map[kafka.TopicID]*Found{}
	for i := range all.Topics {
		f := &all.Topics[i]
		byID[f.ID], f.Copies, f.Answered = f, nil, nil
	}
	for _, r := range reports {
		for _, t := range r.Topics {
			if f := byID[t.ID]; f != nil && f.Epoch == t.Epoch {
				f.Copies, f.Answered = append(f.Copies, t.Copies...), append(f.Answered, r.Broker)
			}
		}
	}
	return all
}

// Plan returns the source of each partition, and how many of them may be incomplete.
func (f *Found) Plan() (sources []Source, incomplete int) {
	sources = Plan(f.Topic, f.Layout, f.Answered, f.Copies)
	for _, s := range sources {
		if !s.Complete {
			incomplete++
		}
	}
	return sources, incomplete
}

// Bytes returns the size of all copies.
func (f *Found) Bytes() (n int64) {
	for _, c := range f.Copies {
		n += c.Bytes
	}
	return n
}

// Deletion identifies one deletion of a topic, so that a late request can't act on the next.
type Deletion struct {
	ID    kafka.TopicID
	Epoch kafka.LeaderEpoch
}

// Deletion returns the deletion that has made the entry.
func (t Topic) Deletion() Deletion { return Deletion{t.ID, t.Epoch} }

// Command asks the controller to restore a topic under a name, or to purge it. It may be repeated.
type Command struct {
	Deletion
	Purge   bool
	Name    string
	Sources []Source
}

// Ending asks the controller to save an outcome.
type Ending struct {
	Topics []Deletion
	Outcome
}
