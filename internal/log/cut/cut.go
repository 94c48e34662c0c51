package cut

import (
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// Never is later than any time.
const Never = math.MaxInt64

// Stamp orders the markers of one producer. With transaction.version 2, each transaction has its
// own epoch. With older clients, only the time tells two transactions apart.
type Stamp struct {
	Epoch int32 `json:"Epoch"`
	Time  int64 `json:"Time,omitempty"`
}

// Before reports whether s belongs to an earlier transaction than other.
func (s Stamp) Before(other Stamp) bool {
	return s.Epoch < other.Epoch || (s.Epoch == other.Epoch && s.Time < other.Time)
}

// Window has the times of the records that a cut looks at. Earlier records are known to be whole.
// Later ones were written long ago, by a clock that was wrong.
type Window struct {
	Since int64 `json:"Since"`
	Until int64 `json:"Until"`
}

// Has reports whether a time is in the window.
func (w Window) Has(time int64) bool { return w.Since <= time && time <= w.Until }

// Limit is a time, and the partition that keeps it from being later.
type Limit struct {
	Time   int64                `json:"Time"`
	HeldBy kafka.TopicPartition `json:"HeldBy,omitzero"` // zero for partitions that the copy may not know
}

func (l *Limit) lower(time int64, by kafka.TopicPartition) {
	if time < l.Time {
		*l = Limit{time, by}
	}
}

// Cut says what stays. Its size depends on the number of producers, and not of transactions.
type Cut struct {
	Window
	// Transactions is the time of the last commit that may stay.
	Transactions Limit `json:"Transactions"`
	// Groups is the same for offsets that were committed outside transactions.
	Groups Limit `json:"Groups"`
	// Bounds has the producers whose coordinators have recent decisions.
	Bounds map[kafka.ProducerID]Bound `json:"Bounds,omitempty"`
	// Commits are the markers that the copy lacks for transactions that stay.
	Commits []Commit `json:"Commits,omitempty"`
	// Uncut has the logs that could not be changed. Whoever applies the cut sets it.
	Uncut []kafka.TopicPartition `json:"Uncut,omitempty"`
	// Aborted counts the transactions that are known to have been committed, and don't stay. It is
	// a lower bound if the copy lacks decisions.
	Aborted int64 `json:"Aborted,omitempty"`
	// Starts has the offsets at which the logs start after the cut, unless all of a topic's are 0.
	// A topic is under its name, and a kept one under its ID. Whoever applies the cut sets it.
	Starts map[string][]kafka.Offset `json:"Starts,omitempty"`
	// Repeats has one entry for each partition in which groups go back. Whoever applies the cut
	// sets it.
	Repeats []Repeat `json:"Repeats,omitempty"`
}

// Repeat has the offsets of a partition that groups read again because of a cut. Retention would
// not have overtaken them, but now it can. Their auto.offset.reset could then skip the records
// that they have never read, so a leader lets them go on at the start of its log instead.
type Repeat struct {
	kafka.TopicIDPartition
	From kafka.Offset `json:"From"`
	To   kafka.Offset `json:"To"` // exclusive
}

// Join returns a range that has both. r may be empty.
func (r Repeat) Join(other Repeat) Repeat {
	if r.From < r.To {
		other.From, other.To = min(r.From, other.From), max(r.To, other.To)
	}
	return other
}

// StartOf returns the offset at which a partition starts after the cut. id may be zero.
func (c *Cut) StartOf(id kafka.TopicID, p kafka.TopicPartition) kafka.Offset {
	starts, isKept := c.Starts[id.String()]
	if !isKept {
		starts = c.Starts[p.Topic]
	}
	if p.Partition < 0 || int(p.Partition) >= len(starts) {
		return 0
	}
	return starts[p.Partition]
}

// Moved has the sorted names of the groups whose positions a cut changes.
type Moved struct {
	Back []string `json:"Back,omitempty"`
	// Restarted has those that begin at the start of a partition, because the copy doesn't show
	// where they were at the cut.
	Restarted []string `json:"Restarted,omitempty"`
	// Repeats is by the name of the topic, because a commit may lack its ID.
	Repeats map[string][]Repeat `json:"Repeats,omitempty"`
}

// Kept is a cut for the topics that were deleted at its time. A leader applies it when such a topic
// is restored.
type Kept struct {
	// Epoch is the cut's first leader epoch. It is above those of the topics that it applies to.
	Epoch kafka.LeaderEpoch `json:"Epoch"`
	Cut
}

// KeptFor returns the first cut after the deletion of a topic, or nil. deleted is
// undelete.Topic.Epoch.
func KeptFor(cuts []Kept, deleted kafka.LeaderEpoch) *Kept {
	if i := slices.IndexFunc(cuts, func(c Kept) bool { return c.Epoch > deleted }); i >= 0 {
		return &cuts[i]
	}
	return nil
}

// Bound says which of a producer's commit markers stay.
type Bound struct {
	// From is the first stamp that doesn't stay.
	From Stamp `json:"From"`
	// OneMore has the partitions in which the next marker stays too. It is for a transaction whose
	// end the copy doesn't show, so that no time is known to lie between it and the next one.
	OneMore []kafka.TopicPartition `json:"OneMore,omitempty"`
}

// Commit is a marker that must be appended.
type Commit struct {
	Partition kafka.TopicPartition `json:"Partition"`
	Producer  kafka.ProducerID     `json:"Producer"`
	First     kafka.Offset         `json:"First"` // of the open transaction
	// The stamp is that of the decision. The marker must have it, or a later cut could misjudge it.
	Stamp
}

// Completes returns the marker of an open transaction that must be committed. If it returns nil,
// the transaction must be aborted.
func (c *Cut) Completes(p kafka.TopicPartition, producer kafka.ProducerID, first kafka.Offset) *Commit {
	for i, m := range c.Commits {
		if m.Producer == producer && m.First == first && m.Partition == p {
			return &c.Commits[i]
		}
	}
	return nil
}

// KeepsOffsets reports whether what a group has committed outside a transaction stays.
func (c *Cut) KeepsOffsets(time int64) bool { return time <= c.Groups.Time || !c.Has(time) }

// KeepsRecord reports whether a record of __transaction_state stays. One about an aborted commit
// must go, or the coordinator would confirm that commit to a producer that asks again.
func (c *Cut) KeepsRecord(v *schema.TransactionLogValue) bool {
	if !isCommit(v) {
		return true
	}
	producer, at := v.ProducerID, Stamp{int32(v.ProducerEpoch), v.TransactionLastUpdateTimestampMs}
	if v.ClientTransactionVersion >= 2 && v.ProducerEpoch == 0 { // the commit has used up the id's epochs
		producer, at.Epoch = v.PreviousProducerID, math.MaxInt16
	}
	if at.Time <= c.Transactions.Time || !c.Has(at.Time) {
		return true
	}
	bound, bounded := c.Bounds[producer]
	named := producer != kafka.NoProducerID // Kafka 4.0 and 4.1 don't write the previous id
	return named && (!bounded || at.Before(bound.From))
}

// Markers judges the markers of one partition.
type Markers struct {
	cut       *Cut
	partition kafka.TopicPartition
	passed    map[kafka.ProducerID]bool // has had a marker at or after its bound
}

// MarkersOf returns the judge for a partition.
func (c *Cut) MarkersOf(p kafka.TopicPartition) *Markers {
	return &Markers{c, p, map[kafka.ProducerID]bool{}}
}

// Keeps reports whether a marker may commit. Call it for all markers in the window, in their order.
func (m *Markers) Keeps(producer kafka.ProducerID, at Stamp) bool {
	bound, bounded := m.cut.Bounds[producer]
	switch {
	case !m.cut.Has(at.Time):
		return true
	case !bounded:
		return at.Time <= m.cut.Transactions.Time
	case at.Before(bound.From):
		return true
	}
	first := !m.passed[producer]
	m.passed[producer] = true
	return first && slices.Contains(bound.OneMore, m.partition)
}
