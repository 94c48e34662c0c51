package group

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// ConsumerGroupDescribe responds with the state and the members of consumer groups.
func (s *Shard) ConsumerGroupDescribe(call coordinator.Call, groups []string) coordinator.Result {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	resp.Groups = make([]kmsg.ConsumerGroupDescribeResponseGroup, len(groups))
	read := reader{s: s}
	for i, name := range groups {
		d := &resp.Groups[i]
		*d = kmsg.NewConsumerGroupDescribeResponseGroup()
		d.Group, d.Members = name, []kmsg.ConsumerGroupDescribeResponseGroupMember{}
		found := read.group(name)
		g, _ := found.(*consumerGroup)
		if g == nil {
			err := notFound(name)
			if found != nil {
				err = notConsumerGroup(name)
			}
			d.ErrorCode, d.ErrorMessage = kerr.Code(err), kerr.Message(err)
			continue
		}
		d.State, d.Epoch, d.AssignmentEpoch, d.AssignorName = g.state(), g.epoch, g.targetEpoch, s.assignorOf(g.assignors)
		for _, id := range g.memberIDs() {
			d.Members = append(d.Members, s.describeMember(g, g.members[id]))
		}
	}
	return coordinator.AnswerAtOnce(call, resp)
}

func notFound(group string) error { return kerr.GroupIDNotFound.With("Group %s not found.", group) }

func (s *Shard) describeMember(g *consumerGroup, m *consumerMember) kmsg.ConsumerGroupDescribeResponseGroupMember {
	d := kmsg.NewConsumerGroupDescribeResponseGroupMember()
	d.MemberID, d.InstanceID, d.RackID, d.MemberEpoch = m.id, m.InstanceID, m.RackID, m.MemberEpoch
	d.ClientID, d.ClientHost = m.ClientID, m.ClientHost
	d.SubscribedTopics, d.SubscribedTopicRegex = m.SubscribedTopicNames, m.SubscribedTopicRegex
	d.MemberType = 1
	if m.usesClassic() {
		d.MemberType = 0
	}
	// The member is responsible for partitions until it has revoked them.
	var has assignor.Assignment
	for _, t := range mergeOwned(m.AssignedPartitions, m.PartitionsPendingRevocation) {
		has = append(has, assignor.Topic{ID: t.TopicID, Partitions: t.Partitions})
	}
	d.Assignment.TopicPartitions = s.describePartitions(has)
	d.TargetAssignment.TopicPartitions = s.describePartitions(g.target[m.id])
	return d
}

// describePartitions lists partitions by topic name, omitting topics that no longer exist.
func (s *Shard) describePartitions(a assignor.Assignment) []kmsg.AssignmentTopicPartition {
	out := make([]kmsg.AssignmentTopicPartition, 0, len(a))
	for _, t := range a {
		if topic := s.image.TopicByID(kafka.TopicID(t.ID)); topic != nil {
			out = append(out, kmsg.AssignmentTopicPartition{TopicID: t.ID, Topic: topic.Name, Partitions: t.Partitions})
		}
	}
	return out
}
