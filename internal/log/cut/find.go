package cut

import (
	"maps"

	"github.com/highwater/highwater/internal/kafka"
)

// Margin is how long before the oldest copy the window begins. It exceeds the time for which Linux
// leaves written data unsynced, so the markers show a copy that has lost its end.
const Margin = 60_000

// Log describes the copy of one partition.
type Log struct {
	Partition kafka.TopicPartition
	// Through is a time up to which the copy has all that the source has committed. It may be too
	// late, as when the source's leader had been replaced. Sure is an earlier time that is beyond
	// such doubts.
	Through, Sure int64
	// LeftOut means that the partition holds nothing back. Its transactions may then be torn.
	LeftOut bool `json:",omitempty"`
	Ends
}

// Ends says how far the transactional producers have come in a log.
type Ends struct {
	Markers map[kafka.ProducerID]Stamp        `json:",omitempty"` // the last one in the window
	Commits map[kafka.ProducerID]Stamp        `json:",omitempty"` // likewise, of those that commit
	Open    map[kafka.ProducerID]kafka.Offset `json:",omitempty"` // where the transaction begins
}

// Question is what the log of each transaction coordinator is compared with.
type Question struct {
	Window
	Logs []Log
	// Listed is a time at which the source had no other partitions than those in Logs.
	Listed int64
	Limit  Limit // for transactions, so far
	// Deep asks for the whole log, because a decision may be older than the window.
	Deep bool
	// Stamped is set if the source gives markers the time of their decision.
	Stamped bool
}

// Source describes the cluster that was copied.
type Source struct {
	// Hidden is set if it doesn't show its coordinators' logs. The cut leaves transactions alone.
	Hidden  bool
	Stamped bool // see Question
}

// Copy reads the logs. It leaves out those that it can't read.
type Copy interface {
	// Survey sets the Ends of the logs.
	Survey(w Window, logs []Log)
	// Review returns a Reviewer's verdict on each partition of __transaction_state.
	Review(q *Question) []Verdict
}

// Find returns the latest cut that the logs prove. listed and until are as in a Question.
func Find(source Copy, logs []Log, listed, until int64, from Source) *Cut {
	q := &Question{Logs: logs, Listed: listed, Limit: Limit{Time: Never}, Stamped: from.Stamped}
	q.Window = Window{Since: max(min(q.oldest(anyTopic).Time, until)-Margin, 0), Until: until}
	c := &Cut{Window: q.Window, Transactions: q.Limit}
	if !from.Hidden {
		c = q.findTransactions(source)
	}
	c.Groups = q.oldest(mayHaveOutput)
	c.Groups.lower(c.Transactions.Time, c.Transactions.HeldBy)
	return c
}

func anyTopic(string) bool { return true }

func mayHaveOutput(topic string) bool { return !kafka.IsInternalTopic(topic) }

// oldest returns the time up to which all partitions of some topics are complete.
func (q *Question) oldest(counts func(topic string) bool) Limit {
	limit := Limit{Time: q.Listed}
	for _, l := range q.Logs {
		if !l.LeftOut && counts(l.Partition.Topic) {
			limit.lower(l.Through, l.Partition)
		}
	}
	return limit
}

// decisionsKnown returns the time up to which the copy has the decisions of all coordinators.
func (q *Question) decisionsKnown() Limit {
	limit, exists := Limit{Time: Never}, false
	for _, l := range q.Logs {
		if l.Partition.Topic != kafka.TransactionStateTopic {
			continue
		}
		exists = true
		if !l.LeftOut {
			limit.lower(l.Through, l.Partition)
		}
	}
	if !exists {
		limit.Time = q.Listed
	}
	return limit
}

// findTransactions asks until no verdict changes the question. That usually takes two rounds: one
// finds the limit, and the next says what it means for each producer.
func (q *Question) findTransactions(source Copy) *Cut {
	source.Survey(q.Window, q.Logs)
	q.Limit = q.decisionsKnown()
	for {
		all := q.merge(source.Review(q))
		switch {
		case !q.Deep && (all.Shallow || q.hasUnknownProducer(all.Known)):
			q.Deep = true
		case all.Since < q.Since:
			q.Since = all.Since
			source.Survey(q.Window, q.Logs)
		case all.Limit.Time < q.Limit.Time:
			q.Limit = all.Limit
		default:
			c := &Cut{Window: q.Window, Transactions: q.Limit, Bounds: all.Bounds, Commits: all.Commits}
			c.Aborted = max(all.Aborted, c.producersThatLoseCommits(q.Logs))
			return c
		}
	}
}

// producersThatLoseCommits goes by the markers, because a coordinator's copy may lack its last
// decisions.
func (c *Cut) producersThatLoseCommits(logs []Log) int64 {
	losers := map[kafka.ProducerID]bool{}
	for _, l := range logs {
		markers := c.MarkersOf(l.Partition)
		for producer, last := range l.Commits { // in any order
			if !markers.Keeps(producer, last) {
				losers[producer] = true
			}
		}
	}
	return int64(len(losers))
}

func (q *Question) merge(verdicts []Verdict) Verdict {
	all := q.newVerdict()
	for _, v := range verdicts {
		all.Limit.lower(v.Limit.Time, v.Limit.HeldBy)
		all.Since = min(all.Since, v.Since)
		all.Shallow = all.Shallow || v.Shallow
		all.Commits = append(all.Commits, v.Commits...)
		all.Aborted += v.Aborted
		maps.Copy(all.Bounds, v.Bounds)
		maps.Copy(all.Known, v.Known)
	}
	return all
}

// hasUnknownProducer reports whether the logs show a producer that no coordinator has mentioned.
func (q *Question) hasUnknownProducer(known map[kafka.ProducerID]bool) bool {
	for _, l := range q.Logs {
		if lacksKey(known, l.Open) || lacksKey(known, l.Markers) {
			return true
		}
	}
	return false
}

func lacksKey[V any](known map[kafka.ProducerID]bool, of map[kafka.ProducerID]V) bool {
	for id := range of { // in any order
		if !known[id] {
			return true
		}
	}
	return false
}
