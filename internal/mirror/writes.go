package mirror

import (
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Writes remembers the failed writes of a partition from one session to the next. The zero value
// is ready to use.
type Writes struct {
	// inFlight means that a write to the copy with the id topic may still arrive.
	inFlight bool
	topic    kafka.TopicID
	// Before the source offset until, a batch has at most limit records.
	limit   int
	until   kafka.Offset
	rewinds int
}

// Failure is the way in which a write has failed.
type Failure int

// The failures.
const (
	NoAnswer     Failure = iota
	BadRecord            // the target refuses one of the records, and with it the batch
	BadPartition         // it refuses any batch for this partition
	BadProducer          // it refuses the producer, whatever the partition
)

// FailureOf classifies the error of a write, which is a kerr.Error if it comes from the broker.
func FailureOf(err error) Failure {
	switch {
	case isAny(err, producerErrors...):
		return BadProducer
	case isAny(err, kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.CorruptMessage) || TooLarge(err):
		return BadRecord
	}
	return BadPartition
}

// producerErrors are the errors of a write that are not the fault of its partition.
var producerErrors = []error{
	kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.UnknownProducerID, kerr.OutOfOrderSequenceNumber,
	kerr.InvalidTxnState, kerr.TransactionAbortable, kerr.OperationNotAttempted, kerr.TransactionalIDAuthorizationFailed, kerr.ClusterAuthorizationFailed,
}

// TooLarge reports whether the target has refused a batch for its size.
func TooLarge(err error) bool { return isAny(err, kerr.MessageTooLarge, kerr.RecordListTooLarge) }

// Reaction says what follows a failed write. The session ends in any case.
type Reaction int

// The reactions.
const (
	// Restart means that the next session simply tries again.
	Restart Reaction = iota
	// Split means that the next session narrows its batches, to copy all up to the refused record.
	Split
	// Pause means that the partition pauses, and that the operator is told.
	Pause
	// Await is like Pause, but the producer stays open and repeats the write until Completed.
	// The target would not recognize a repetition under a new producer id.
	Await
)

// Failed decides about a batch of n records, the last of which has the source offset last.
func (w *Writes) Failed(c *Cursor, f Failure, n int, last kafka.Offset) Reaction {
	switch {
	case f == BadProducer:
		return Restart
	case f == BadRecord && n > 1:
		w.limit, w.until = n/2, last+1
		return Split
	case f == BadRecord && c.flow.ExactlyOnce && c.wrote:
		// The abort takes earlier records along. An operator who skipped this one would lose them.
		w.limit, w.until = math.MaxInt, last+1
		return Split
	case f == NoAnswer && !c.flow.ExactlyOnce: // else the next session fences the write
		w.inFlight, w.topic = true, c.Copy.ID
		return Await
	}
	return Pause
}

// Completed notes that the awaited write has an outcome. Resume finds out which.
func (w *Writes) Completed() { w.inFlight = false }

// Limit returns the most records in a batch that begins at a source offset. While narrowed, each
// batch needs a transaction of its own, or the refused record would abort those before it.
func (w *Writes) Limit(next kafka.Offset) (n int, narrowed bool) {
	if next < w.until {
		return w.limit, true
	}
	return math.MaxInt, false
}

// BatchLimits has a size in bytes for each topic that has refused a batch that should have fitted.
type BatchLimits map[string]int

// Of returns the limit of a topic whose config allows a size.
func (b BatchLimits) Of(topic string, configured int) int {
	if limit, ok := b[topic]; ok {
		return min(limit, configured)
	}
	return configured
}

// Halve halves the limit under which a batch of n records has failed, if that can help, and
// reports it. Otherwise Writes.Failed decides.
func (b BatchLimits) Halve(topic string, limit, n int, err error) bool {
	if n == 1 || !TooLarge(err) {
		return false
	}
	b[topic] = limit / 2
	return true
}
