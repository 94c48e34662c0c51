package cut

import (
	"maps"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// Ledger follows one partition of __transaction_state, and remembers the recent decisions.
type Ledger struct {
	// Holds keeps all decisions from now on. Otherwise only the last one of each id is kept.
	Holds bool

	byID  map[string][]entry
	swept kafka.Offset
}

// entry is a decision with its place in the log.
type entry struct {
	decision
	quietSince         int64        // the markers of the producer's earlier transactions are no later
	offset, completion kafka.Offset // of its two records; completion may be Never
}

// Unfinished is a commit whose markers are still being written.
type Unfinished struct {
	Producer   kafka.ProducerID       `json:"Producer"`
	Partitions []kafka.TopicPartition `json:"Partitions"`
}

// sweepAfter bounds the finished decisions in memory, in offsets. It is a guess.
const sweepAfter = 5000

// NewLedger returns a Ledger that goes on from the result of Unfinished.
func NewLedger(commits map[string]Unfinished) *Ledger {
	l := &Ledger{byID: map[string][]entry{}}
	for id, c := range commits { // in any order
		d := decision{producer: c.Producer, commits: true, partitions: c.Partitions, completed: Never}
		l.byID[id] = []entry{{decision: d, offset: kafka.NoOffset, completion: Never}}
	}
	return l
}

// Unfinished returns all that a later cut needs to know of the log so far.
func (l *Ledger) Unfinished() map[string]Unfinished {
	commits := map[string]Unfinished{}
	for id, all := range l.byID { // in any order
		if last := all[len(all)-1]; last.commits && last.completion == Never {
			commits[id] = Unfinished{last.producer, last.partitions}
		}
	}
	return commits
}

// Add takes the next record. v is nil for a tombstone, and written is its timestamp.
func (l *Ledger) Add(transactionalID string, v *schema.TransactionLogValue, offset kafka.Offset, written int64) {
	l.sweep(offset)
	all := l.byID[transactionalID]
	// Any record ends the decision before it, because compaction may have removed the proper one.
	if n := len(all); n > 0 && all[n-1].completion == Never {
		last := &all[n-1]
		last.completion, last.completed, last.partitions = offset, max(written, last.time), nil
	}
	if v == nil || (v.TransactionStatus != prepareCommit && v.TransactionStatus != prepareAbort) {
		return
	}
	e := entry{decision: newDecision(v), quietSince: v.TransactionStartTimestampMs, offset: offset, completion: Never}
	if n := len(all); n > 0 {
		e.quietSince = all[n-1].completed
	}
	if !e.ownEpoch {
		e.from.Time = between(e.quietSince, e.time)
	}
	if !l.Holds {
		all = nil
	}
	l.byID[transactionalID] = append(all, e)
}

func (l *Ledger) sweep(offset kafka.Offset) {
	if l.Holds || offset < l.swept+sweepAfter {
		return
	}
	maps.DeleteFunc(l.byID, func(_ string, all []entry) bool { return all[len(all)-1].completion < l.swept })
	l.swept = offset
}
