package isrchanges

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Change is a committed change of a partition's leader or ISR.
type Change struct {
	Offset         kafka.Offset         `json:"offset"`
	Timestamp      int64                `json:"timestamp"`
	Topic          string               `json:"topic"`
	Partition      int32                `json:"partition"`
	OldLeader      kafka.BrokerID       `json:"oldLeader"`
	Leader         kafka.BrokerID       `json:"leader"`
	LeaderEpoch    kafka.LeaderEpoch    `json:"leaderEpoch"`
	PartitionEpoch kafka.PartitionEpoch `json:"partitionEpoch"`
	Unclean        bool                 `json:"unclean,omitempty"`
	OldISR         []kafka.BrokerID     `json:"oldIsr"`
	ISR            []kafka.BrokerID     `json:"isr"`
}

// Between compares two states of a partition. ok is false if the leader and the ISR are the same.
func Between(at metadata.Provenance, id kafka.TopicPartition, old, now metadata.Partition) (c Change, ok bool) {
	if old.Leader == now.Leader && slices.Equal(old.ISR, now.ISR) {
		return c, false
	}
	return Change{
		Offset: at.Offset, Timestamp: at.Timestamp, Topic: id.Topic, Partition: id.Partition,
		OldLeader: old.Leader, Leader: now.Leader, OldISR: slices.Clone(old.ISR), ISR: slices.Clone(now.ISR),
		LeaderEpoch: now.LeaderEpoch, PartitionEpoch: now.PartitionEpoch,
		Unclean: now.Recovery == metadata.Recovering && now.Leader != old.Leader && now.Leader != kafka.NoBroker,
	}, true
}
