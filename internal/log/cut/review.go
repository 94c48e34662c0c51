package cut

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// Verdict is what one coordinator's log says about a Question. Bounds, Commits and Aborted are only
// valid if the other fields leave the question as it is.
type Verdict struct {
	Limit   Limit // just before the first commit that may be incomplete
	Since   int64 // where the window must begin
	Shallow bool  // a decision that matters lies before the part that was read
	Known   map[kafka.ProducerID]bool

	Bounds  map[kafka.ProducerID]Bound
	Commits []Commit
	Aborted int64
}

func (q *Question) newVerdict() Verdict {
	return Verdict{Limit: q.Limit, Since: q.Since, Known: map[kafka.ProducerID]bool{}, Bounds: map[kafka.ProducerID]Bound{}}
}

// The states in __transaction_state.
const (
	ongoing = iota + 1
	prepareCommit
	prepareAbort
	completeCommit
	completeAbort
)

// isCommit reports whether a record of __transaction_state says that a transaction commits.
func isCommit(v *schema.TransactionLogValue) bool {
	return v.TransactionStatus == prepareCommit || v.TransactionStatus == completeCommit
}

// decision is the end of one transaction.
type decision struct {
	producer   kafka.ProducerID
	commits    bool
	ownEpoch   bool // no other transaction has markers with its epoch
	partitions []kafka.TopicPartition
	unlisted   bool  // the record with its partitions is missing
	time       int64 // all its records were committed by then
	completed  int64 // and all its markers by then; Never if the copy doesn't show it
	// from is above the markers of the producer's earlier transactions, and not above its own.
	from Stamp
}

// Reviewer reads one partition of __transaction_state. It keeps one decision for each
// transactional id.
type Reviewer struct {
	q      *Question
	logs   map[kafka.TopicPartition]*Log
	own    *Log
	oldest Limit // of all logs
	last   map[string]*decision
	// undecided has a stamp within each transaction that is open at the end of the log.
	undecided map[kafka.ProducerID]Stamp
	verdict   Verdict
}

// NewReviewer returns the Reviewer for one of the question's logs.
func NewReviewer(q *Question, own *Log) *Reviewer {
	r := &Reviewer{q: q, own: own, oldest: q.oldest(anyTopic), last: map[string]*decision{}, verdict: q.newVerdict()}
	r.undecided = map[kafka.ProducerID]Stamp{}
	r.logs = make(map[kafka.TopicPartition]*Log, len(q.Logs))
	for i := range q.Logs {
		r.logs[q.Logs[i].Partition] = &q.Logs[i]
	}
	return r
}

// Add takes the next record. written is its timestamp. Kafka takes the time in the value of a
// Complete… record before it sends the markers, so only the timestamp follows them.
func (r *Reviewer) Add(transactionalID string, v *schema.TransactionLogValue, written int64) {
	if written > r.q.Until {
		return
	}
	if written >= r.q.Since {
		r.verdict.Known[v.ProducerID] = true
	}
	delete(r.undecided, v.ProducerID)
	switch v.TransactionStatus {
	case ongoing:
		r.undecided[v.ProducerID] = Stamp{int32(v.ProducerEpoch), v.TransactionLastUpdateTimestampMs + 1}
	case prepareCommit, prepareAbort:
		r.begin(transactionalID, v)
	case completeCommit, completeAbort:
		d := r.last[transactionalID]
		if d == nil || d.completed != Never {
			d = r.begin(transactionalID, v)
			d.unlisted = true
		}
		d.completed = max(written, d.time)
	}
}

// begin judges the previous decision of a transactional id, and remembers the next.
func (r *Reviewer) begin(transactionalID string, v *schema.TransactionLogValue) *decision {
	d := new(newDecision(v))
	quietSince := v.TransactionStartTimestampMs
	if previous := r.last[transactionalID]; previous != nil {
		if previous.completed == Never { // compaction has removed that record
			previous.completed = max(quietSince, previous.time)
		}
		quietSince = previous.completed
		r.judge(previous)
		if previous.producer != d.producer {
			r.closeAfter(previous)
		}
	}
	if !d.ownEpoch {
		d.from.Time = between(quietSince, d.time)
	}
	r.last[transactionalID] = d
	return d
}

func newDecision(v *schema.TransactionLogValue) decision {
	d := decision{
		producer: v.ProducerID, commits: isCommit(v), ownEpoch: v.ClientTransactionVersion >= 2,
		time: v.TransactionLastUpdateTimestampMs, completed: Never, from: Stamp{Epoch: int32(v.ProducerEpoch)},
	}
	for _, t := range v.TransactionPartitions {
		for _, p := range t.PartitionIDs {
			d.partitions = append(d.partitions, kafka.TopicPartition{Topic: t.Topic, Partition: p})
		}
	}
	return d
}

// between returns a time after earlier, and not after later. The middle leaves most room for
// markers that other clocks have stamped.
func between(earlier, later int64) int64 { return min(earlier+(later-earlier)/2+1, later) }

// Finish returns the verdict, after the last record.
func (r *Reviewer) Finish() Verdict {
	for _, id := range slices.Sorted(maps.Keys(r.last)) {
		r.judge(r.last[id])
		r.closeAfter(r.last[id])
	}
	// A decision that the copy lacks may be a little older than the limit, and so may its markers.
	for producer, from := range r.undecided { // in any order
		if _, closed := r.verdict.Bounds[producer]; !closed && !r.own.LeftOut && from.Time <= r.q.Limit.Time {
			r.verdict.Bounds[producer] = Bound{From: from}
		}
	}
	return r.verdict
}

// judge aborts a commit after the limit, and checks that one before the limit is whole.
func (r *Reviewer) judge(d *decision) {
	_, earlierAborted := r.verdict.Bounds[d.producer]
	switch {
	case !d.commits || d.completed < r.q.Since:
	case earlierAborted:
		r.verdict.Aborted++
	case d.time > r.q.Limit.Time:
		r.verdict.Aborted++
		r.verdict.Bounds[d.producer] = Bound{From: d.from}
		r.verdict.Shallow = r.verdict.Shallow || d.unlisted
	case d.unlisted && d.completed > r.oldest.Time:
		r.verdict.Shallow = true
		r.verdict.Limit.lower(min(r.oldest.Time, d.time-1), r.oldest.HeldBy)
	default:
		for _, p := range d.partitions {
			r.check(d, p)
		}
	}
}

// StaleList is how old the list of partitions from a broker without a controller may be.
const StaleList = 5000

// check lowers the limit unless a partition has all its records of a commit. If it only lacks the
// marker, that is added to the verdict.
func (r *Reviewer) check(d *decision, p kafka.TopicPartition) {
	l := r.logs[p]
	if l == nil {
		if d.time > r.q.Listed-StaleList { // otherwise its topic was deleted
			r.verdict.Limit.lower(d.time-1, p)
		}
		return
	}
	last, hasMarkers := l.Markers[d.producer]
	marked := hasMarkers && !last.Before(d.from)
	markerWasDeleted := d.completed <= l.Sure
	if marked || markerWasDeleted {
		return
	}
	r.needMarkersOf(d)
	markerOnItsWay := d.time <= l.Through && l.Through < d.completed
	hasRecords := markerOnItsWay || d.time <= l.Sure
	first, open := l.Open[d.producer]
	switch {
	case hasRecords && open:
		r.verdict.Commits = append(r.verdict.Commits, Commit{p, d.producer, first, Stamp{d.from.Epoch, d.time}})
	case !hasRecords && !l.LeftOut:
		r.verdict.Limit.lower(d.time-1, p)
	}
}

// needMarkersOf widens the window if markers of a decision may lie before it.
func (r *Reviewer) needMarkersOf(d *decision) {
	if d.time < r.q.Since+Margin/2 {
		r.verdict.Since = min(r.verdict.Since, max(d.time-Margin, 0))
	}
}

// clearPause is a pause of a producer that is longer than the differences between good clocks.
const clearPause = 200

// closeAfter aborts what a producer has committed after the last decision in the copy.
func (r *Reviewer) closeAfter(d *decision) {
	if _, closed := r.verdict.Bounds[d.producer]; closed || r.own.LeftOut || d.completed < r.q.Since {
		return
	}
	bound := Bound{From: d.from}
	next, nextHasBegun := r.undecided[d.producer]
	switch {
	case !d.commits:
	case d.ownEpoch:
		bound.From.Epoch++
	case nextHasBegun && r.q.Stamped: // its decision may have waited long for its replication
		bound.From.Time = next.Time
	case d.completed < r.own.Through-clearPause || d.unlisted:
		bound.From.Time = between(d.completed, max(r.own.Through, d.completed+1))
	default:
		bound.OneMore = d.partitions
		r.needMarkersOf(d)
	}
	r.verdict.Bounds[d.producer] = bound
}
