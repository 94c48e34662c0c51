package group

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// memberMakesID is the first ConsumerGroupHeartbeat version in which the member generates its own
// id.
const memberMakesID = 1

// Assignors returns the names of the assignors that consumers can request, starting with the
// default. The configuration can also refer to them by Kafka's Java class names.
func Assignors(c *config.Broker) []string {
	var names []string
	for _, name := range c.GroupConsumerAssignors() {
		switch name {
		case "org.apache.kafka.coordinator.group.assignor.UniformAssignor":
			name = "uniform"
		case "org.apache.kafka.coordinator.group.assignor.RangeAssignor":
			name = "range"
		}
		if assignor.ByName(name) != nil {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return []string{"uniform"}
	}
	return names
}

// CheckConsumerGroupHeartbeat rejects requests that are invalid regardless of the group's state.
func CheckConsumerGroupHeartbeat(c *config.Broker, req *kmsg.ConsumerGroupHeartbeatRequest) error {
	refuse := kerr.InvalidRequest.With
	switch {
	case (req.Version >= memberMakesID || req.MemberEpoch > 0 || req.MemberEpoch == epochLeaves) && blank(&req.MemberID):
		return refuse("MemberId can't be empty.")
	case blank(&req.Group):
		return refuse("GroupId can't be empty.")
	case blank(req.InstanceID):
		return refuse("InstanceId can't be empty.")
	case blank(req.RackID):
		return refuse("RackId can't be empty.")
	case req.MemberEpoch == epochJoins && req.RebalanceTimeoutMillis == -1:
		return refuse("RebalanceTimeoutMs must be provided in first request.")
	case req.MemberEpoch == epochJoins && (req.Topics == nil || len(req.Topics) > 0):
		return refuse("TopicPartitions must be empty when (re-)joining.")
	case req.MemberEpoch == epochJoins && req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil:
		return refuse("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
	case req.MemberEpoch == epochLeavesForNow && req.InstanceID == nil:
		return refuse("InstanceId can't be null.")
	case req.MemberEpoch < epochLeavesForNow:
		return refuse("MemberEpoch is invalid.")
	}
	if a := req.ServerAssignor; a != nil {
		if known := Assignors(c); !slices.Contains(known, *a) {
			return kerr.UnsupportedAssignor.With("ServerAssignor %s is not supported. Supported assignors: %s.", *a, strings.Join(known, ", "))
		}
	}
	return nil
}

// ConsumerGroupHeartbeat handles a consumer's heartbeat. The request must have passed
// CheckConsumerGroupHeartbeat. mayDescribe reports whether the member may see a topic. It is used
// to resolve regular expressions, even after the response has been sent, and may be nil.
func (s *Shard) ConsumerGroupHeartbeat(now time.Time, call coordinator.Call, from Client, mayDescribe func(topic string) bool, req *kmsg.ConsumerGroupHeartbeatRequest) coordinator.Result {
	if req.MemberEpoch < 0 {
		return s.consumerLeaves(now, call, req)
	}
	joins := req.MemberEpoch == epochJoins
	c := &consumerChange{s: s, now: now}
	if err := c.findGroup(req.Group, joins); err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
	}
	id := req.MemberID
	if err := c.checkSize(id, req.InstanceID); err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
	}
	if id == "" {
		id = s.opts.NewID().String()
	}
	if err := c.findMember(id, req.InstanceID, joins, false); err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
	}
	if !joins {
		if err := checkEpoch(c.before, req); err != nil {
			return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
		}
	}

	m := *c.before
	m.ClientID, m.ClientHost, m.ClassicMemberMetadata = from.ID, from.Host, nil
	override(&m.InstanceID, req.InstanceID)
	override(&m.RackID, req.RackID)
	override(&m.ServerAssignor, req.ServerAssignor)
	override(&m.SubscribedTopicRegex, req.SubscribedTopicRegex)
	if req.RebalanceTimeoutMillis != -1 {
		m.RebalanceTimeoutMs = req.RebalanceTimeoutMillis
	}
	if req.SubscribedTopicNames != nil {
		m.SubscribedTopicNames = distinct(req.SubscribedTopicNames)
	}
	c.m = &m
	names := c.setSubscription()
	regex, err := c.setRegex(mayDescribe)
	if err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
	}
	c.changed = names || regex != regexSame
	// A regular expression that hasn't been resolved yet bumps the epoch once it is.
	c.setEpoch(names || regex == regexResolved || c.changesAssignor())

	target, epoch, err := c.assign()
	if err == nil {
		err = c.reconcile(target, epoch, req.Topics)
	}
	if err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err))
	}
	c.noteMember(joins, "")
	replies := c.leaveClassicGroup()
	if c.before.usesClassic() {
		s.timers.Cancel(timer{consumerJoin, req.Group, id})
		s.timers.Cancel(timer{consumerSync, req.Group, id})
	}
	s.watchSession(now, req.Group, id, s.timing(req.Group, sessionTimeout))

	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = &c.m.id, c.m.MemberEpoch
	resp.HeartbeatIntervalMillis = int32(s.timing(req.Group, heartbeatInterval).Milliseconds())
	// A member that sends all fields has just joined, or has missed a response.
	full := req.RebalanceTimeoutMillis != -1 && (req.SubscribedTopicNames != nil || req.SubscribedTopicRegex != nil) && req.Topics != nil
	if joins || full || !equalOwned(c.before.AssignedPartitions, c.m.AssignedPartitions) {
		resp.Assignment = assignmentResponse(c.m.AssignedPartitions)
	}
	out := coordinator.Result{Records: c.records, Replies: append(replies, coordinator.Reply{To: call, Response: resp})}
	if c.from != nil {
		// The members of the classic group keep waiting if the upgrade fails.
		out.Refused = func(_ time.Time, err error) coordinator.Result { return coordinator.Refuse(call, err) }
	}
	return out
}

// blank reports whether a field is present but empty.
func blank(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }

// override sets a field if the request contains a value.
func override(field **string, by *string) {
	if by != nil {
		*field = by
	}
}

// distinct returns the names sorted and without duplicates.
func distinct(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

func assignmentResponse(owned []ownedTopic) *kmsg.ConsumerGroupHeartbeatResponseAssignment {
	a := &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: make([]kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic, len(owned))}
	for i := range owned {
		a.Topics[i].TopicID, a.Topics[i].Partitions = owned[i].TopicID, owned[i].Partitions
	}
	return a
}

// findGroup looks up the group for a heartbeat. If create is set, it creates the group if necessary
// and converts a classic group to a consumer group.
func (c *consumerChange) findGroup(id string, create bool) error {
	switch g := c.s.groups[id].(type) {
	case nil:
		if !create {
			return c.s.missingGroup().With("Consumer group %s not found.", id)
		}
		c.g = newConsumerGroup(id)
	case *consumerGroup:
		c.g = g
	case *classicGroup:
		if !create {
			return c.s.missingGroup().With("Group %s is not a consumer group.", id)
		}
		c.from = g
		if g.empty() {
			c.records = g.appendTombstones(c.records)
			c.g = newConsumerGroup(id)
		} else if err := c.upgrade(g); err != nil {
			return err
		}
	default:
		return notConsumerGroup(id)
	}
	c.epoch = c.g.epoch
	return nil
}

func notConsumerGroup(id string) error {
	return kerr.GroupIDNotFound.With("Group %s is not a consumer group.", id)
}

// checkSize rejects a new member if the group is full. A returning static member doesn't count as
// new.
func (c *consumerChange) checkSize(member string, instance *string) error {
	limit := c.s.opts.Config().GroupConsumerMaxSize()
	if c.g.staticMember(instance) == nil && len(c.g.members) >= limit && c.g.members[member] == nil {
		return kerr.GroupMaxSizeReached.With("The consumer group has reached its maximum capacity of %d members.", limit)
	}
	return nil
}

// findMember looks up the member to which a request refers. If joins is set, it creates the member
// if necessary. A static member replaces the previous member with its instance id.
func (c *consumerChange) findMember(id string, instance *string, joins, classic bool) error {
	if instance == nil {
		c.before = c.g.members[id]
		if c.before == nil {
			if !joins {
				return c.g.unknown(id)
			}
			c.before = newConsumerMember(id)
		}
		return nil
	}
	old := c.g.staticMember(instance)
	switch {
	case !joins:
		if err := c.g.checkInstance(old, id, *instance); err != nil {
			return err
		}
		c.before = old
		return nil
	case old == nil:
		c.before = c.g.member(id)
		return nil
	case !classic && !old.usesClassic() && old.MemberEpoch != epochLeavesForNow:
		return unreleasedInstance(id, *instance, old.id)
	}
	m := *old
	m.id, m.MemberEpoch, m.PreviousMemberEpoch = id, 0, 0
	c.before, c.left = &m, old
	c.records = c.g.appendRemoval(c.records, old.id)
	c.add(&schema.ConsumerGroupMemberMetadataKey{GroupID: c.g.id, MemberID: id}, subscriptionRecord(&m))
	c.add(&schema.ConsumerGroupTargetAssignmentMemberKey{GroupID: c.g.id, MemberID: id}, targetRecord(c.g.target[old.id]))
	c.add(&schema.ConsumerGroupCurrentMemberAssignmentKey{GroupID: c.g.id, MemberID: id}, partitionsRecord(&m))
	return nil
}

// checkInstance checks that a request comes from the current owner of an instance id.
func (g *consumerGroup) checkInstance(m *consumerMember, id, instance string) error {
	if m == nil {
		return unknownInstance(instance)
	}
	if m.id != id {
		return fencedInstance(id, instance, m.id)
	}
	return nil
}

func unreleasedInstance(member, instance, owner string) error {
	return kerr.UnreleasedInstanceID.With("Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.", member, instance, owner)
}

func unknownInstance(instance string) error {
	return kerr.UnknownMemberID.With("Instance id %s is unknown.", instance)
}

func fencedInstance(member, instance, owner string) error {
	return kerr.FencedInstanceID.With("Static member %s with instance id %s was fenced by member %s.", member, instance, owner)
}

// checkEpoch decides whether a member may continue with its current epoch. The previous epoch is
// accepted if the member owns no partition it must not have, because the response with the new
// epoch may have been lost.
func checkEpoch(m *consumerMember, req *kmsg.ConsumerGroupHeartbeatRequest) error {
	than := "greater"
	switch {
	case req.MemberEpoch == m.MemberEpoch:
		return nil
	case req.MemberEpoch < m.MemberEpoch:
		if req.MemberEpoch == m.PreviousMemberEpoch && within(req.Topics, m.AssignedPartitions) {
			return nil
		}
		than = "smaller"
	}
	return kerr.FencedMemberEpoch.With("The consumer group member has a %s member epoch (%d) than the one known by the group coordinator (%d). The member must abandon all its partitions and rejoin.",
		than, req.MemberEpoch, m.MemberEpoch)
}

// within reports whether the member has reported its partitions and all of them are in the list.
func within(reported []reportedTopic, list []ownedTopic) bool {
	for i := range reported {
		t := ownedOf(list, kafka.TopicID(reported[i].TopicID))
		if t == nil {
			return false
		}
		for _, p := range reported[i].Partitions {
			if _, ok := slices.BinarySearch(t.Partitions, p); !ok {
				return false
			}
		}
	}
	return reported != nil
}

// changesAssignor reports whether the change makes the group use a different assignor.
func (c *consumerChange) changesAssignor() bool {
	after := c.votesAfter()
	return !slices.Equal(c.g.assignors, after) && c.s.assignorOf(c.g.assignors) != c.s.assignorOf(after)
}

// votesAfter returns the votes for assignors after the change.
func (c *consumerChange) votesAfter() votes {
	v := c.g.assignors
	old := c.replaced()
	if old != nil && equalText(old.ServerAssignor, c.m.ServerAssignor) {
		return v
	}
	if c.m.ServerAssignor != nil {
		v = v.add(*c.m.ServerAssignor, 1)
	}
	if old != nil && old.ServerAssignor != nil {
		v = v.add(*old.ServerAssignor, -1)
	}
	return v
}
