package group

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/streams"
	"github.com/highwater/highwater/internal/schema"
)

// streamsMemberLeaves handles a member's last heartbeat.
func (s *Shard) streamsMemberLeaves(now time.Time, call coordinator.Call, req *StreamsHeartbeat) coordinator.Result {
	g, err := s.streamsGroup(req.Group)
	if err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
	}
	// The request counts even if the member's session has expired.
	if req.ShutdownApplication && !g.empty() {
		g.shutdownBy = cmp.Or(g.shutdownBy, req.MemberID)
	}
	m, err := g.sender(req)
	if err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
	}
	resp := req.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch, resp.Status = req.MemberID, req.MemberEpoch, []streams.Status{}
	out := coordinator.Answer(call, resp)
	if req.MemberEpoch == epochLeaves {
		out.Records = s.removeStreamsMember(now, g, m.id, hasLeft)
		return out
	}
	s.noteMember(now, g, memberAway, m.identity(), "")
	// A static member keeps its tasks. After it returns, it may commit for them in any epoch.
	away := m.Progress
	away.Epoch, away.Revoking, away.Assigned = epochLeavesForNow, nil, slices.Clone(m.Assigned)
	for i := range away.Assigned {
		away.Assigned[i].Since = 0
	}
	out.Records = []coordinator.Record{{Key: &schema.StreamsGroupCurrentMemberAssignmentKey{GroupID: g.id, MemberID: m.id}, Value: away.Record()}}
	return out
}

// removal returns the tombstones of a member.
func (g *streamsGroup) removal(member string) []coordinator.Record {
	return []coordinator.Record{
		{Key: &schema.StreamsGroupCurrentMemberAssignmentKey{GroupID: g.id, MemberID: member}},
		{Key: &schema.StreamsGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: member}},
		{Key: &schema.StreamsGroupMemberMetadataKey{GroupID: g.id, MemberID: member}},
	}
}

// removeStreamsMember returns the records that remove a member and bump the group's epoch.
func (s *Shard) removeStreamsMember(now time.Time, g *streamsGroup, id, why string) []coordinator.Record {
	s.noteMember(now, g, streamsRemoved, g.members[id].identity(), why)
	s.cancelStreamsMember(g.id, id)
	return g.without(id)
}

// without returns the tombstones of members, followed by the group's next epoch.
func (g *streamsGroup) without(members ...string) (records []coordinator.Record) {
	for _, id := range members {
		records = append(records, g.removal(id)...)
	}
	v := g.StreamsGroupMetadataValue
	v.Epoch++
	records = append(records, coordinator.Record{Key: &schema.StreamsGroupMetadataKey{GroupID: g.id}, Value: &v})
	if len(g.members) == len(members) { // an empty group needs no assignment
		records = append(records, coordinator.Record{Key: &schema.StreamsGroupTargetAssignmentMetadataKey{GroupID: g.id},
			Value: &schema.StreamsGroupTargetAssignmentMetadataValue{AssignmentEpoch: v.Epoch}})
	}
	return records
}

func (s *Shard) cancelStreamsMember(group, member string) {
	s.timers.Cancel(timer{streamsSession, group, member})
	s.timers.Cancel(timer{streamsRebalance, group, member})
}

// watchStreamsSession removes a member if it sends no heartbeat in time.
func (s *Shard) watchStreamsSession(now time.Time, group, member string) {
	s.timers.Set(timer{streamsSession, group, member}, now.Add(s.timing(group, streamsSessionTimeout)), func(now time.Time) (out coordinator.Result) {
		switch g, err := s.streamsGroup(group); {
		case err != nil:
		case g.members[member] == nil:
			g.remove(member) // its reports remain if the log has refused its records
		default:
			out.Records = s.removeStreamsMember(now, g, member, sessionExpired)
		}
		return out
	})
}

// watchRevocation removes a member if it must revoke tasks and doesn't do so in time.
func (s *Shard) watchRevocation(now time.Time, group string, m *streamsMember) {
	if len(m.Revoking) == 0 {
		return
	}
	s.watches.of(now, group).revoking = now
	id, epoch := m.id, m.Epoch
	s.timers.Set(timer{streamsRebalance, group, id}, now.Add(millis(m.RebalanceTimeoutMs)), func(now time.Time) (out coordinator.Result) {
		if g, err := s.streamsGroup(group); err == nil {
			if m := g.members[id]; m != nil && m.Epoch == epoch && len(m.Revoking) > 0 {
				out.Records = s.removeStreamsMember(now, g, id, "the member did not revoke its tasks in time")
			}
		}
		return out
	})
}
