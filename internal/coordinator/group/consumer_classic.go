package group

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// A consumer group can contain members that still use the classic protocol, allowing an application
// to be upgraded one instance at a time. Such a member sees the group's epoch as a generation. The
// response to its heartbeat asks it to rejoin. JoinGroup then plays the role of a heartbeat, and
// SyncGroup returns the partitions. There is no leader.

// memberNeedsID is the first JoinGroup version in which a new member receives an id before it
// joins.
const memberNeedsID = 4

func (g *consumerGroup) joinClassic(s *Shard, now time.Time, call coordinator.Call, from Client, req *kmsg.JoinGroupRequest) coordinator.Result {
	refuse := func(err error) coordinator.Result {
		return coordinator.Answer(call, joinError("", s.noteRefusal(now, g.id, req.MemberID, err)))
	}
	if s.migration() == "disabled" {
		return refuse(kerr.InconsistentGroupProtocol)
	}
	c := &consumerChange{s: s, now: now, g: g, epoch: g.epoch}
	id := req.MemberID
	if id == "" {
		id = s.opts.NewID().String()
	}
	if err := c.checkSize(id, req.InstanceID); err != nil {
		return refuse(err)
	}
	if req.ProtocolType != consumerProtocolType || !slices.ContainsFunc(req.Protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return g.protocols[p.Name] == g.classic }) {
		return refuse(kerr.InconsistentGroupProtocol)
	}
	if req.MemberID == "" && req.InstanceID == nil && req.Version >= memberNeedsID {
		return coordinator.Answer(call, joinError(id, kerr.MemberIDRequired))
	}
	if err := c.findMember(id, req.InstanceID, req.InstanceID == nil || req.MemberID == "", true); err != nil {
		return refuse(err)
	}
	var subscription schema.ConsumerProtocolSubscription
	if _, err := readEmbedded(req.Protocols[0].Metadata, &subscription); err != nil {
		return refuse(kerr.InconsistentGroupProtocol)
	}
	static := g.staticMember(req.InstanceID)
	downgrade := static != nil && !static.usesClassic() && s.mayDowngrade(g, map[string]bool{static.id: true}, len(g.members))

	m := *c.before
	m.ClientID, m.ClientHost, m.SubscribedTopicRegex = from.ID, from.Host, new(string)
	override(&m.InstanceID, req.InstanceID)
	override(&m.RackID, orNil(deref(subscription.RackID)))
	if req.RebalanceTimeoutMillis != -1 {
		m.RebalanceTimeoutMs = req.RebalanceTimeoutMillis
	}
	m.SubscribedTopicNames = distinct(subscription.Topics)
	m.ClassicMemberMetadata = &schema.ConsumerGroupMemberMetadataValueClassicMemberMetadata{SessionTimeoutMs: req.SessionTimeoutMillis}
	for _, p := range (&joiner{req: req}).protocols() {
		m.ClassicMemberMetadata.SupportedProtocols = append(m.ClassicMemberMetadata.SupportedProtocols, classicSupport{Name: p.name, Metadata: p.metadata})
	}
	c.m = &m
	names := c.setSubscription()
	regex, err := c.setRegex(nil)
	if err != nil {
		return refuse(err)
	}
	c.changed = names || regex != regexSame
	c.setEpoch(c.changed)

	owned := s.reported(subscription.OwnedPartitions)
	var out coordinator.Result
	if downgrade {
		rebalance := g.targetEpoch < c.epoch
		if !rebalance {
			err = c.reconcile(g.target[static.id], g.targetEpoch, owned)
		}
		if err == nil {
			out, err = s.downgrade(now, g, c.records, map[string]bool{static.id: true}, c.m, rebalance)
		}
	} else {
		var target assignor.Assignment
		var epoch int32
		if target, epoch, err = c.assign(); err == nil {
			err = c.reconcile(target, epoch, owned)
		}
		out.Records = c.records
	}
	if err != nil {
		return refuse(err)
	}
	c.noteMember(g.members[id] == nil, deref(req.Reason))
	if !downgrade {
		s.timers.Cancel(timer{consumerJoin, g.id, id})
		s.watchSession(now, g.id, id, millis(req.SessionTimeoutMillis))
		s.removeAfter(now, timer{consumerSync, g.id, id}, millis(req.RebalanceTimeoutMillis), "the member did not send SyncGroup in time")
	}
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.MemberID, resp.Generation = id, c.m.MemberEpoch
	resp.ProtocolType, resp.Protocol = orNil(consumerProtocolType), &req.Protocols[0].Name
	out.Replies = append(out.Replies, coordinator.Reply{To: call, Response: resp})
	return out
}

// reported converts the owned partitions that a classic member reports to the form used in
// heartbeats.
func (s *Shard) reported(by []schema.ConsumerProtocolSubscriptionTopicPartition) []reportedTopic {
	out := make([]reportedTopic, 0, len(by))
	for _, t := range by {
		if topic := s.image.Topic(t.Topic); topic != nil {
			out = append(out, reportedTopic{TopicID: topic.ID, Partitions: t.Partitions})
		}
	}
	return out
}

// classicMember returns the member that sent a classic protocol request.
func (g *consumerGroup) classicMember(id string, instance *string, generation int32) (*consumerMember, error) {
	m := g.members[id]
	if instance != nil {
		m = g.staticMember(instance)
		if err := g.checkInstance(m, id, *instance); err != nil {
			return nil, err
		}
	}
	switch {
	case m == nil:
		return nil, g.unknown(id)
	case !m.usesClassic() || len(m.ClassicMemberMetadata.SupportedProtocols) == 0:
		return nil, kerr.UnknownMemberID.With("Member %s does not use the classic protocol.", m.id)
	case generation != m.MemberEpoch:
		return nil, kerr.IllegalGeneration.With("The request generation id %d is not equal to the member epoch %d of member %s.", generation, m.MemberEpoch, m.id)
	}
	return m, nil
}

// mustJoin schedules the removal of a classic member unless it rejoins within its rebalance
// timeout.
func (s *Shard) mustJoin(now time.Time, g *consumerGroup, m *consumerMember) {
	if key := (timer{consumerJoin, g.id, m.id}); !s.timers.Has(key) {
		s.removeAfter(now, key, millis(m.RebalanceTimeoutMs), "the classic member did not join again in time")
	}
}

func (g *consumerGroup) syncClassic(s *Shard, now time.Time, call coordinator.Call, req *kmsg.SyncGroupRequest) coordinator.Result {
	m, err := g.classicMember(req.MemberID, req.InstanceID, req.Generation)
	if err != nil {
		return coordinator.Answer(call, syncError(err))
	}
	protocol := &m.ClassicMemberMetadata.SupportedProtocols[0]
	if (req.ProtocolType != nil && *req.ProtocolType != consumerProtocolType) || (req.Protocol != nil && *req.Protocol != protocol.Name) {
		return coordinator.Answer(call, syncError(kerr.InconsistentGroupProtocol))
	}
	// A member that must revoke partitions has already rejoined. It will rejoin once more after
	// revoking them.
	if g.targetEpoch > m.MemberEpoch && m.State != memberRevoking {
		s.mustJoin(now, g, m)
		return coordinator.Answer(call, syncError(kerr.RebalanceInProgress))
	}
	s.timers.Cancel(timer{consumerSync, g.id, m.id})
	s.watchSession(now, g.id, m.id, millis(m.ClassicMemberMetadata.SessionTimeoutMs))
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ProtocolType, resp.Protocol = req.ProtocolType, req.Protocol
	var has assignor.Assignment
	for _, t := range m.AssignedPartitions {
		has = append(has, assignor.Topic{ID: t.TopicID, Partitions: t.Partitions})
	}
	if resp.MemberAssignment, err = s.embeddedAssignment(has, protocol.Metadata); err != nil {
		return coordinator.Answer(call, syncError(err))
	}
	return coordinator.Answer(call, resp)
}

func (g *consumerGroup) heartbeatClassic(s *Shard, now time.Time, call coordinator.Call, req *kmsg.HeartbeatRequest) coordinator.Result {
	m, err := g.classicMember(req.MemberID, req.InstanceID, req.Generation)
	if err != nil {
		return coordinator.Refuse(call, err)
	}
	s.watchSession(now, g.id, m.id, millis(m.ClassicMemberMetadata.SessionTimeoutMs))
	resp := kmsg.NewPtrHeartbeatResponse()
	if m.MemberEpoch < g.targetEpoch || m.State == memberRevoking || (m.State == memberWaiting && !g.waits(m)) || s.lacksTarget(now, g) {
		resp.ErrorCode = kerr.RebalanceInProgress.Code
		s.mustJoin(now, g, m)
	}
	return coordinator.Answer(call, resp)
}

// lacksTarget reports whether a group needs a new target that only a JoinGroup can compute, because
// no member sends the heartbeats of the consumer protocol. Kafka leaves such a group as it is.
func (s *Shard) lacksTarget(now time.Time, g *consumerGroup) bool {
	return g.classic == len(g.members) && (g.epoch > g.targetEpoch || (!now.Before(g.refreshAt) && s.metadataHash(g.topics) != g.hash))
}

// waits reports whether another member still owns any partition in m's target.
func (g *consumerGroup) waits(m *consumerMember) bool {
	for _, t := range g.target[m.id] {
		for _, p := range t.Partitions {
			if _, has := epochOf(m.AssignedPartitions, t.ID, p); !has && g.owned(t.ID, p) {
				return true
			}
		}
	}
	return false
}

func (g *consumerGroup) leaveClassic(s *Shard, now time.Time, call coordinator.Call, req *kmsg.LeaveGroupRequest) coordinator.Result {
	resp := kmsg.NewPtrLeaveGroupResponse()
	var gone []*consumerMember
	named := map[*consumerMember]bool{}
	for _, who := range req.Members {
		m := g.members[who.MemberID]
		var err error
		if who.InstanceID != nil {
			// An administrator identifies a static member by its instance id alone.
			m = g.staticMember(who.InstanceID)
			if m == nil || who.MemberID != "" {
				err = g.checkInstance(m, who.MemberID, *who.InstanceID)
			}
		} else if m == nil {
			err = g.unknown(who.MemberID)
		}
		if err == nil && !named[m] {
			s.noteMember(now, g, memberLeft, m.identity(), deref(who.Reason))
			gone, named[m] = append(gone, m), true
		}
		resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{MemberID: who.MemberID, InstanceID: who.InstanceID, ErrorCode: kerr.Code(err)})
	}
	out := s.removeConsumers(now, g, gone)
	out.Replies = append(out.Replies, coordinator.Reply{To: call, Response: resp})
	return out
}

// migration returns group.consumer.migration.policy in lower case.
func (s *Shard) migration() string {
	return strings.ToLower(s.opts.Config().GroupConsumerMigrationPolicy())
}

var _ hybrid = (*consumerGroup)(nil)
