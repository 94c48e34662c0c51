package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/schema"
)

// consumerLeaves handles a member's last heartbeat.
func (s *Shard) consumerLeaves(now time.Time, call coordinator.Call, req *kmsg.ConsumerGroupHeartbeatRequest) coordinator.Result {
	g := s.consumerGroup(req.Group)
	if g == nil {
		if s.groups[req.Group] == nil {
			return coordinator.Refuse(call, notFound(req.Group))
		}
		return coordinator.Refuse(call, notConsumerGroup(req.Group))
	}
	m := g.members[req.MemberID]
	if req.InstanceID != nil {
		m = g.staticMember(req.InstanceID)
		if err := g.checkInstance(m, req.MemberID, *req.InstanceID); err != nil {
			return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
		}
	} else if m == nil {
		return coordinator.Refuse(call, g.unknown(req.MemberID))
	}
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = &req.MemberID, req.MemberEpoch
	if req.InstanceID != nil && req.MemberEpoch == epochLeavesForNow {
		s.noteMember(now, g, memberAway, m.identity(), "")
		out := coordinator.Answer(call, resp)
		out.Records = []coordinator.Record{{Key: &schema.ConsumerGroupCurrentMemberAssignmentKey{GroupID: g.id, MemberID: m.id}, Value: awayRecord(m)}}
		return out
	}
	s.noteMember(now, g, memberLeft, m.identity(), "")
	out := s.removeConsumers(now, g, []*consumerMember{m})
	out.Replies = append(out.Replies, coordinator.Reply{To: call, Response: resp})
	return out
}

// awayRecord returns the partitions of a static member that has left temporarily, which it retains.
// Their epochs are 0 to allow the member to commit offsets for them in any epoch after it returns.
func awayRecord(m *consumerMember) *memberPartitions {
	v := partitionsRecord(m)
	v.MemberEpoch, v.PartitionsPendingRevocation, v.AssignedPartitions = epochLeavesForNow, nil, nil
	for _, t := range m.AssignedPartitions {
		t.AssignmentEpochs = make([]int32, len(t.Partitions))
		v.AssignedPartitions = append(v.AssignedPartitions, t)
	}
	return v
}

// removeConsumers removes members from a group. If only classic members remain, the group is
// converted to a classic one.
func (s *Shard) removeConsumers(now time.Time, g *consumerGroup, gone []*consumerMember) coordinator.Result {
	if len(gone) == 0 {
		return coordinator.Result{}
	}
	leaving := make(map[string]bool, len(gone))
	for _, m := range gone {
		leaving[m.id] = true
	}
	if s.mayDowngrade(g, leaving, len(g.members)-len(gone)) {
		if out, err := s.downgrade(now, g, nil, leaving, nil, true); err == nil {
			return out
		}
	}

	var out coordinator.Result
	topics := map[string]int{}
	for t, n := range g.topics { // in any order because it is a copy
		topics[t] = n
	}
	regexes := map[string]int{}
	for _, m := range gone {
		out.Records = g.appendRemoval(out.Records, m.id)
		for _, t := range m.SubscribedTopicNames {
			count(topics, t, -1)
		}
		if re := m.regex(); re != "" {
			regexes[re]++
		}
	}
	for _, re := range sortedKeys(regexes) {
		if g.regexes[re] != regexes[re] {
			continue
		}
		out.Records = append(out.Records, coordinator.Record{Key: &schema.ConsumerGroupRegularExpressionKey{GroupID: g.id, RegularExpression: re}})
		if r := g.resolved[re]; r != nil {
			for _, t := range r.Topics {
				count(topics, t, -1)
			}
		}
	}
	epoch := g.epoch + 1
	out.Records = append(out.Records, coordinator.Record{Key: &schema.ConsumerGroupMetadataKey{GroupID: g.id},
		Value: &schema.ConsumerGroupMetadataValue{Epoch: epoch, MetadataHash: s.metadataHash(topics)}})
	if len(g.members) == len(gone) {
		// An empty group needs no assignment. Set the time to 0 to spare the next member the wait
		// for its assignment.
		out.Records = append(out.Records, coordinator.Record{Key: &schema.ConsumerGroupTargetAssignmentMetadataKey{GroupID: g.id},
			Value: &schema.ConsumerGroupTargetAssignmentMetadataValue{AssignmentEpoch: epoch}})
	}
	for _, m := range gone {
		s.cancelConsumer(g.id, m.id)
	}
	names := make([]string, 0, min(len(gone), maxNamed))
	for _, m := range gone[:cap(names)] {
		names = append(names, short(m.id))
	}
	s.note(now, g.id, "members have left the consumer group", "epoch", epoch, "members", names, "remaining", len(g.members)-len(gone))
	return out
}

// cancelConsumer removes the timers of a member.
func (s *Shard) cancelConsumer(group, member string) {
	for _, kind := range []timerKind{consumerSession, consumerRebalance, consumerJoin, consumerSync} {
		s.timers.Cancel(timer{kind, group, member})
	}
}

// watchSession removes a member if it sends no heartbeat within timeout.
func (s *Shard) watchSession(now time.Time, group, member string, timeout time.Duration) {
	s.removeAfter(now, timer{consumerSession, group, member}, timeout, sessionExpired)
}

// removeAfter removes a member after timeout, unless the timer is reset or canceled.
func (s *Shard) removeAfter(now time.Time, key timer, timeout time.Duration, why string) {
	s.timers.Set(key, now.Add(timeout), func(now time.Time) coordinator.Result {
		g := s.consumerGroup(key.group)
		if g == nil || g.members[key.member] == nil {
			return coordinator.Result{}
		}
		s.noteMember(now, g, consumerRemoved, g.members[key.member].identity(), why)
		return s.removeConsumers(now, g, []*consumerMember{g.members[key.member]})
	})
}

// watchRebalance removes a member if it doesn't revoke its partitions in time.
func (s *Shard) watchRebalance(now time.Time, group string, m *consumerMember) {
	s.watches.of(now, group).revoking = now
	key, epoch := timer{consumerRebalance, group, m.id}, m.MemberEpoch
	s.timers.Set(key, now.Add(millis(m.RebalanceTimeoutMs)), func(now time.Time) coordinator.Result {
		g := s.consumerGroup(group)
		if g == nil || g.members[key.member] == nil || g.members[key.member].MemberEpoch != epoch {
			return coordinator.Result{}
		}
		s.noteMember(now, g, consumerRemoved, g.members[key.member].identity(), "the member did not revoke its partitions in time")
		return s.removeConsumers(now, g, []*consumerMember{g.members[key.member]})
	})
}
