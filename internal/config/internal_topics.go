package config

import (
	"fmt"
	"iter"

	"github.com/highwater/highwater/internal/kafka"
)

// InternalTopic is a coordinator's topic, and the keys that set its replication.
type InternalTopic struct {
	Name, ReplicationFactorKey string
	MinISRKey                  string // empty if min.insync.replicas applies
}

// InternalTopics lists the topics of all coordinators.
var InternalTopics = []InternalTopic{
	{kafka.ConsumerOffsetsTopic, "offsets.topic.replication.factor", ""},
	{kafka.TransactionStateTopic, "transaction.state.log.replication.factor", "transaction.state.log.min.isr"},
	{kafka.ShareGroupStateTopic, "share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr"},
}

// InternalReplication yields each key of InternalTopics, with one of the two values.
func InternalReplication[T any](factor, minISR T) iter.Seq2[string, T] {
	return func(yield func(string, T) bool) {
		for _, t := range InternalTopics {
			if !yield(t.ReplicationFactorKey, factor) || (t.MinISRKey != "" && !yield(t.MinISRKey, minISR)) {
				return
			}
		}
	}
}

// FormatInternalReplication returns InternalReplication as the lines of a properties file.
func FormatInternalReplication(factor, minISR int) (lines string) {
	for key, n := range InternalReplication(factor, minISR) {
		lines += fmt.Sprintf("%s=%d\n", key, n)
	}
	return lines
}
