package txn

import (
	"errors"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

// Markers contains the markers that end a transaction in some partitions.
type Markers struct {
	TransactionalID  string
	Producer         kafka.ProducerID
	Epoch            kafka.ProducerEpoch
	Committed        bool
	CoordinatorEpoch int32
	Version          int16 // transaction.version of the request that ended the transaction
	Partitions       []kafka.TopicPartition
	// Time is the timestamp that all these markers must have, or 0; see stampsMarkers.
	Time int64
	// decision is the record that decided the transaction.
	decision *schema.TransactionLogValue
}

const (
	// resendAfter is the delay before a marker is resent after an error. Kafka resends it
	// immediately, but that is expensive if a partition has no leader. The value is a guess.
	resendAfter = 50 * time.Millisecond
	// finishAfter is the delay before the shard retries writing a Complete… record.
	finishAfter = time.Second
)

// TakeMarkers returns the markers to send and clears the list. The caller must report the result of
// each marker with MarkersWritten; TakeMarkers doesn't return it again until then.
func (s *Shard) TakeMarkers() []Markers {
	m := s.markers
	s.markers = nil
	return m
}

// decided requests the markers of a transaction once its outcome is committed.
func (s *Shard) decided(now time.Time, id string) coordinator.Result {
	t := s.byID[id]
	if t == nil || !t.preparing() || t.unmarked != nil {
		return coordinator.Result{}
	}
	t.unmarked = map[kafka.TopicPartition]bool{}
	all := partitionsOf(t.value)
	for _, p := range all {
		t.unmarked[p] = true
	}
	if len(all) == 0 {
		return s.finish(now, t)
	}
	s.send(t, all)
	return coordinator.Result{}
}

func partitionsOf(v *schema.TransactionLogValue) (all []kafka.TopicPartition) {
	for _, t := range v.TransactionPartitions {
		for _, p := range t.PartitionIDs {
			all = append(all, kafka.TopicPartition{Topic: t.Topic, Partition: p})
		}
	}
	return all
}

// stampsMarkers reports whether a transaction's markers get the time of its decision. An old
// client's transactions share an epoch, so a standby's cut can only tell them apart by their times.
func (s *Shard) stampsMarkers(v *schema.TransactionLogValue) bool {
	return v.ClientTransactionVersion < 2 && pair.Text(s.image) != ""
}

// updateTime returns the time for a transaction's next record. If markers get these times, they
// never go back, and a decision is later than the records before it. A standby's cut relies on
// both. Times from a clock that was far ahead are ignored.
func (s *Shard) updateTime(now time.Time, t *transaction, next *schema.TransactionLogValue) int64 {
	at := now.UnixMilli()
	if !s.stampsMarkers(next) {
		return at
	}
	var gap int64
	if State(next.TransactionStatus).preparing() {
		gap = 1
	}
	for _, earlier := range [...]int64{t.decided, t.value.TransactionLastUpdateTimestampMs} {
		if earlier < now.Add(time.Minute).UnixMilli() {
			at = max(at, earlier+gap)
		}
	}
	return at
}

func (s *Shard) send(t *transaction, partitions []kafka.TopicPartition) {
	var stamp int64
	if s.stampsMarkers(t.value) {
		stamp = t.value.TransactionLastUpdateTimestampMs
	}
	s.markers = append(s.markers, Markers{
		TransactionalID: t.id, Producer: t.value.ProducerID, Epoch: t.value.ProducerEpoch, Committed: t.state() == PrepareCommit,
		CoordinatorEpoch: int32(s.opts.Epoch), Version: t.value.ClientTransactionVersion, Partitions: partitions,
		Time: stamp, decision: t.value,
	})
}

// MarkersWritten processes the results of markers. errs contains one result for each of
// m.Partitions; nil means that the marker is committed, or that the partition no longer exists. The
// response is nil.
func (s *Shard) MarkersWritten(now time.Time, call coordinator.Call, m *Markers, errs []error) coordinator.Result {
	t := s.byID[m.TransactionalID]
	var r coordinator.Result
	// An old client's next transaction has the same epoch, so compare the decisions.
	if t != nil && t.unmarked != nil && t.value == m.decision {
		for i, p := range m.Partitions {
			s.marked(now, t, p, errs[i])
		}
		if len(t.unmarked) == 0 {
			r = s.finish(now, t)
		}
	}
	r.Replies = append(r.Replies, coordinator.Reply{To: call})
	return r
}

func (s *Shard) marked(now time.Time, t *transaction, p kafka.TopicPartition, err error) {
	switch {
	case err == nil:
		delete(t.unmarked, p)
	case errors.Is(err, kerr.UnsupportedForMessageFormat), errors.Is(err, kerr.UnsupportedVersion):
		delete(t.unmarked, p) // such a leader can't have accepted records of the transaction
	case errors.Is(err, kerr.InvalidProducerEpoch):
		// The partition has already received a higher epoch, so this transaction has ended there.
		// Kafka gives up at this point, leaving the transactional id unusable until another broker
		// loads it.
		s.note("partition rejected end of transaction, because it has a newer producer epoch",
			"transactionalId", t.id, "producerId", t.value.ProducerID, "producerEpoch", t.value.ProducerEpoch, "partition", p.String())
		delete(t.unmarked, p)
	case errors.Is(err, kerr.TransactionCoordinatorFenced):
		// There is a newer coordinator, which will write the markers, and this shard will soon be
		// unloaded.
		s.note("partition rejected end of transaction, because it has a newer coordinator epoch",
			"transactionalId", t.id, "coordinatorEpoch", int32(s.opts.Epoch), "partition", p.String())
	default:
		t.failed = append(t.failed, p)
		if key := (timerKey{resendTimer, t.id}); !s.timers.Has(key) {
			s.timers.Set(key, now.Add(resendAfter), func(time.Time) coordinator.Result {
				s.send(t, t.failed)
				t.failed = nil
				return coordinator.Result{}
			})
		}
	}
}

// finish writes the Complete… record after all markers have been written, allowing the next
// transaction to start.
func (s *Shard) finish(now time.Time, t *transaction) coordinator.Result {
	// Replay cancels this timer, so it only fires if the append fails.
	s.timers.Set(timerKey{finishTimer, t.id}, now.Add(finishAfter), func(now time.Time) coordinator.Result { return s.finish(now, t) })
	next := completed(t.value, now)
	return s.write(now, t, &next, t.lastEpoch)
}

// completed returns the record that follows a Prepare… record. If the producer's epochs are
// exhausted, the record contains its new id.
func completed(v *schema.TransactionLogValue, now time.Time) schema.TransactionLogValue {
	next := *v
	if next.ClientTransactionVersion >= 2 && next.NextProducerID != kafka.NoProducerID {
		next.ProducerID, next.ProducerEpoch = next.NextProducerID, 0
	}
	next.NextProducerID, next.TransactionPartitions = kafka.NoProducerID, []topicPartitions{}
	next.TransactionStatus, next.TransactionLastUpdateTimestampMs = int8(State(v.TransactionStatus).complete()), now.UnixMilli()
	return next
}
