package txn

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// State is the state of a transactional id. The values are those in the log.
type State int8

const (
	Empty State = iota // no transaction since the last InitProducerId
	Ongoing
	PrepareCommit // the transaction will be committed; markers are being written
	PrepareAbort
	CompleteCommit
	CompleteAbort
	// Kafka only uses these two states in memory. They exist here because ListTransactions accepts
	// their names.
	dead
	prepareEpochFence
)

var stateNames = [...]string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

func (s State) String() string {
	if s < 0 || int(s) >= len(stateNames) {
		return "Unknown"
	}
	return stateNames[s]
}

func (s State) preparing() bool { return s == PrepareCommit || s == PrepareAbort }

// complete returns the state that follows PrepareCommit or PrepareAbort.
func (s State) complete() State { return s + 2 }

// transaction is the state of one transactional id.
type transaction struct {
	id string
	// value is the last record. It is never modified, only replaced.
	value *schema.TransactionLogValue
	// previous is the producer id before the last record. Records of transaction.version 0 don't
	// contain it.
	previous kafka.ProducerID
	// lastEpoch is the producer's previous epoch if a retry with that epoch must get the same
	// response, and otherwise -1. No record contains it, so such a retry fails after the shard has
	// been reloaded, as in Kafka.
	lastEpoch kafka.ProducerEpoch
	// decided is the time in the last Prepare… record.
	decided int64
	// loadedEnd is the offset after the last record that the shard found when it loaded the log.
	loadedEnd kafka.Offset
	// unmarked contains the partitions that still need a marker. It is nil unless the state is
	// Prepare… and the record is committed.
	unmarked map[kafka.TopicPartition]bool
	// failed contains the partitions that need their marker to be resent.
	failed []kafka.TopicPartition
	// epochExhausted is set if value has timed out, and the abort is waiting for a new producer id.
	epochExhausted bool
	past           past
}

func (t *transaction) state() State { return State(t.value.TransactionStatus) }

func (t *transaction) preparing() bool { return t.state().preparing() }

// exhausted reports whether a producer's epoch can't be bumped. The highest epoch is never assigned
// to a producer, so that the coordinator can always fence it.
func exhausted(epoch kafka.ProducerEpoch) bool { return epoch >= math.MaxInt16-1 }

// noTimeout is the timeout of transactions with two-phase commit, which never time out.
const noTimeout = math.MaxInt32

// expiry returns the time at which an open transaction times out, or the zero time.
func expiry(v *schema.TransactionLogValue) time.Time {
	if State(v.TransactionStatus) != Ongoing || v.TransactionTimeoutMs == noTimeout {
		return time.Time{}
	}
	return time.UnixMilli(v.TransactionStartTimestampMs + int64(v.TransactionTimeoutMs) + 1)
}

type topicPartitions = schema.TransactionLogValuePartitionsSchema

// sortPartitions sorts the partitions of a record. Kafka writes them in the order of a hash table.
func sortPartitions(of []topicPartitions) {
	slices.SortFunc(of, func(a, b topicPartitions) int { return strings.Compare(a.Topic, b.Topic) })
	for i := range of {
		slices.Sort(of[i].PartitionIDs)
	}
}

func findTopic(of []topicPartitions, topic string) (int, bool) {
	return slices.BinarySearchFunc(of, topic, func(t topicPartitions, topic string) int { return strings.Compare(t.Topic, topic) })
}

// contains reports whether sorted partitions include p.
func contains(of []topicPartitions, p kafka.TopicPartition) bool {
	i, ok := findTopic(of, p.Topic)
	if ok {
		_, ok = slices.BinarySearch(of[i].PartitionIDs, p.Partition)
	}
	return ok
}

// union returns the union of sorted partitions and more. It doesn't modify its arguments.
func union(of []topicPartitions, more []kafka.TopicPartition) []topicPartitions {
	all := make([]topicPartitions, len(of), len(of)+1)
	for i, t := range of {
		all[i] = topicPartitions{Topic: t.Topic, PartitionIDs: slices.Clone(t.PartitionIDs)}
	}
	for _, p := range more {
		i, ok := findTopic(all, p.Topic)
		if !ok {
			all = slices.Insert(all, i, topicPartitions{Topic: p.Topic})
		}
		ids := &all[i].PartitionIDs
		if j, ok := slices.BinarySearch(*ids, p.Partition); !ok {
			*ids = slices.Insert(*ids, j, p.Partition)
		}
	}
	return all
}
