package group

import (
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/schema"
)

// All records of consumer groups have version 0.

// classicSupport is a protocol that a classic member supports.
type classicSupport = schema.ConsumerGroupMemberMetadataValueClassicProtocol

func subscriptionRecord(m *consumerMember) *memberSubscription {
	v := m.memberSubscription
	return &v
}

func partitionsRecord(m *consumerMember) *memberPartitions {
	v := m.memberPartitions
	return &v
}

func targetRecord(a assignor.Assignment) *schema.ConsumerGroupTargetAssignmentMemberValue {
	return &schema.ConsumerGroupTargetAssignmentMemberValue{TopicPartitions: assignmentRecord[schema.ConsumerGroupTargetAssignmentMemberValueTopicPartition](a)}
}

// assignmentRecord is the reverse of readAssignment.
func assignmentRecord[T ~assignedTopic](a assignor.Assignment) []T {
	out := make([]T, len(a))
	for i, t := range a {
		out[i] = T(assignedTopic{TopicID: t.ID, Partitions: t.Partitions})
	}
	return out
}

// appendRemoval appends the records that remove a member.
func (g *consumerGroup) appendRemoval(to []coordinator.Record, member string) []coordinator.Record {
	return append(to,
		coordinator.Record{Key: &schema.ConsumerGroupCurrentMemberAssignmentKey{GroupID: g.id, MemberID: member}},
		coordinator.Record{Key: &schema.ConsumerGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: member}},
		coordinator.Record{Key: &schema.ConsumerGroupMemberMetadataKey{GroupID: g.id, MemberID: member}})
}

func (g *consumerGroup) appendTombstones(to []coordinator.Record) []coordinator.Record {
	return g.appendTombstonesOf(to, g.memberIDs())
}

// appendTombstonesOf is like appendTombstones, but for a group that will have the given members by
// the time the records are replayed.
func (g *consumerGroup) appendTombstonesOf(to []coordinator.Record, members []string) []coordinator.Record {
	add := func(key schema.Record) { to = append(to, coordinator.Record{Key: key}) }
	for _, m := range members {
		add(&schema.ConsumerGroupCurrentMemberAssignmentKey{GroupID: g.id, MemberID: m})
	}
	for _, m := range members {
		add(&schema.ConsumerGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: m})
	}
	add(&schema.ConsumerGroupTargetAssignmentMetadataKey{GroupID: g.id})
	for _, m := range members {
		add(&schema.ConsumerGroupMemberMetadataKey{GroupID: g.id, MemberID: m})
	}
	for _, re := range sortedKeys(g.resolved) {
		add(&schema.ConsumerGroupRegularExpressionKey{GroupID: g.id, RegularExpression: re})
	}
	add(&schema.ConsumerGroupPartitionMetadataKey{GroupID: g.id})
	add(&schema.ConsumerGroupMetadataKey{GroupID: g.id})
	return to
}
