package client

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// The config keys that throttle moves.
const (
	LeaderRate       = "leader.replication.throttled.rate"
	FollowerRate     = "follower.replication.throttled.rate"
	LeaderReplicas   = "leader.replication.throttled.replicas"
	FollowerReplicas = "follower.replication.throttled.replicas"
)

// Reassignment describes a partition that is being moved to other replicas.
type Reassignment struct{ Replicas, Adding, Removing []int32 }

// ListReassignments returns the ongoing moves of some partitions, or of all if of is nil.
func (a *Admin) ListReassignments(of []kafka.TopicPartition) (map[kafka.TopicPartition]Reassignment, error) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.TimeoutMillis = a.RequestTimeoutMillis()
	if of != nil {
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{}
		ByTopic(of, func(topic string, partitions []int32) {
			req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{Topic: topic, Partitions: partitions})
		})
	}
	r, err := a.Controller("listPartitionReassignments", req)
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.ListPartitionReassignmentsResponse)
	if err := CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	out := map[kafka.TopicPartition]Reassignment{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			out[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = Reassignment{p.Replicas, p.AddingReplicas, p.RemovingReplicas}
		}
	}
	return out, nil
}
