package group

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

var (
	shareSessionTimeout     = timing{"share.session.timeout.ms", (*config.Broker).GroupShareMinSessionTimeout, (*config.Broker).GroupShareMaxSessionTimeout}
	shareHeartbeatInterval  = timing{"share.heartbeat.interval.ms", (*config.Broker).GroupShareMinHeartbeatInterval, (*config.Broker).GroupShareMaxHeartbeatInterval}
	shareAssignmentInterval = timing{"share.assignment.interval.ms", (*config.Broker).GroupShareMinAssignmentInterval, (*config.Broker).GroupShareMaxAssignmentInterval}
)

// CheckShareGroupHeartbeat rejects requests that are invalid regardless of the group's state.
func CheckShareGroupHeartbeat(req *kmsg.ShareGroupHeartbeatRequest) error {
	refuse := kerr.InvalidRequest.With
	switch {
	case blank(&req.MemberID):
		return refuse("MemberId can't be empty.")
	case blank(&req.GroupID):
		return refuse("GroupId can't be empty.")
	case blank(req.RackID):
		return refuse("RackId can't be empty.")
	case req.MemberEpoch == epochJoins && len(req.SubscribedTopicNames) == 0:
		return refuse("SubscribedTopicNames must be set in first request.")
	case req.MemberEpoch < epochLeaves:
		return refuse("MemberEpoch is invalid.")
	}
	return nil
}

// shareChange is the effect of one heartbeat on a share group. The group itself doesn't change
// until the records are replayed.
type shareChange struct {
	s       *Shard
	now     time.Time
	g       *shareGroup // not in the shard if it is new
	records []coordinator.Record

	id     string
	m      shareMember    // after the change
	epoch  int32          // of the group, after the change
	topics map[string]int // of the group, after the change
}

func (c *shareChange) add(key, value schema.Record) {
	c.records = append(c.records, coordinator.Record{Key: key, Value: value})
}

// ShareGroupHeartbeat handles a request that has passed CheckShareGroupHeartbeat. If the group has
// new partitions, it also returns a request for the share coordinators; see shareState.
func (s *Shard) ShareGroupHeartbeat(now time.Time, call coordinator.Call, from Client, req *kmsg.ShareGroupHeartbeatRequest) (coordinator.Result, *kmsg.InitializeShareGroupStateRequest) {
	g, before, err := s.findShareMember(req)
	if err != nil {
		return coordinator.Refuse(call, err), nil
	}
	resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = &req.MemberID, req.MemberEpoch
	out := coordinator.Answer(call, resp)
	if req.MemberEpoch == epochLeaves {
		s.noteMember(now, g, shareRemoved, before.identity(req.MemberID), hasLeft)
		out.Records = s.removeShareMember(g, req.MemberID)
		return out, nil
	}

	c := &shareChange{s: s, now: now, g: g, id: req.MemberID, m: *before, epoch: g.epoch, topics: g.topics}
	changed := c.setSubscription(from, req)
	if req.MemberEpoch == epochJoins {
		s.noteMember(now, g, memberJoined, c.m.identity(c.id), "", "topics", topicList(c.m.SubscribedTopicNames))
	} else if changed {
		s.note(now, g.id, "member has changed its subscription", "topics", topicList(c.m.SubscribedTopicNames), "member", c.id)
	}
	if hash := s.metadataHash(c.topics); changed || hash != g.hash || (g.targetEpoch >= g.epoch && s.hasUnassigned(g)) {
		c.epoch++
		c.add(&schema.ShareGroupMetadataKey{GroupID: g.id}, &schema.ShareGroupMetadataValue{Epoch: c.epoch, MetadataHash: hash})
		s.note(now, g.id, "share group needs a new assignment", "epoch", c.epoch)
	}
	c.adopt(c.assign())
	initialize := c.initializeNew()
	s.watchShareSession(now, g.id, c.id)

	resp.MemberEpoch = c.m.epoch
	resp.HeartbeatIntervalMillis = int32(s.timing(g.id, shareHeartbeatInterval).Milliseconds())
	// A member that sends its topics has just joined, or has missed a response.
	if req.SubscribedTopicNames != nil || !before.assigned.Equal(c.m.assigned) {
		resp.Assignment = new(kmsg.ShareGroupHeartbeatResponseAssignment)
		for _, t := range c.m.assigned {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions, kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.ID, Partitions: t.Partitions})
		}
	}
	out.Records = c.records
	return out, initialize
}

// findShareMember returns the group and the sender of a heartbeat. Both may be new if it joins.
func (s *Shard) findShareMember(req *kmsg.ShareGroupHeartbeatRequest) (*shareGroup, *shareMember, error) {
	g, err := s.shareGroup(req.GroupID)
	switch missing := s.groups[req.GroupID] == nil; {
	case missing && req.MemberEpoch == epochJoins:
		g = newShareGroup(req.GroupID)
	case missing && req.MemberEpoch > 0:
		return nil, nil, s.missingGroup().With("Share group %s not found.", req.GroupID)
	case err != nil:
		return nil, nil, err
	}
	const fenced = "The share group member has a %s member epoch (%d) than the one known by the group coordinator (%d)%s. The member must abandon all its partitions and rejoin."
	m, limit := g.members[req.MemberID], s.opts.Config().GroupShareMaxSize()
	switch {
	case m == nil && req.MemberEpoch != epochLeaves && len(g.members) >= limit:
		return nil, nil, kerr.GroupMaxSizeReached.With("The share group has reached its maximum capacity of %d members.", limit)
	case m == nil && req.MemberEpoch == epochJoins:
		m = &shareMember{previousEpoch: -1}
	case m == nil:
		return nil, nil, unknownMember(g.id, req.MemberID)
	case req.MemberEpoch <= epochJoins:
	case req.MemberEpoch > m.epoch:
		return nil, nil, kerr.FencedMemberEpoch.With(fenced, "greater", req.MemberEpoch, m.epoch, "")
	case req.MemberEpoch < m.epoch && req.MemberEpoch != m.previousEpoch:
		return nil, nil, kerr.FencedMemberEpoch.With(fenced, "smaller", req.MemberEpoch, m.epoch,
			fmt.Sprintf(", and it does not match the previous member epoch (%d)", m.previousEpoch))
	}
	return g, m, nil
}

// setSubscription writes the member's subscription if it has changed. It reports whether its
// topics have changed.
func (c *shareChange) setSubscription(from Client, req *kmsg.ShareGroupHeartbeatRequest) bool {
	old := c.m.ShareGroupMemberMetadataValue
	v := old
	v.ClientID, v.ClientHost = from.ID, from.Host
	override(&v.RackID, req.RackID)
	if req.SubscribedTopicNames != nil {
		v.SubscribedTopicNames = distinct(req.SubscribedTopicNames)
	}
	changed := !slices.Equal(v.SubscribedTopicNames, old.SubscribedTopicNames)
	if changed {
		c.topics = maps.Clone(c.topics)
		countAll(c.topics, old.SubscribedTopicNames, -1)
		countAll(c.topics, v.SubscribedTopicNames, 1)
	}
	if changed || v.ClientID != old.ClientID || v.ClientHost != old.ClientHost || !equalText(v.RackID, old.RackID) {
		c.add(&schema.ShareGroupMemberMetadataKey{GroupID: c.g.id, MemberID: c.id}, &v)
	}
	c.m.ShareGroupMemberMetadataValue = v
	return changed
}

// hasUnassigned reports whether the target lacks an initialized partition of a subscribed topic.
func (s *Shard) hasUnassigned(g *shareGroup) bool {
	for name := range g.topics { // any order yields the same result
		t := s.image.Topic(name)
		if t == nil {
			continue
		}
		var assigned []int32
		for _, a := range g.target { // in any order because union sorts them
			assigned = append(assigned, a.Of(t.ID)...)
		}
		if len(without(g.stored[t.ID].initialized, union(assigned))) > 0 {
			return true
		}
	}
	return false
}

// assign computes a new target assignment if one is due. It returns the member's target and its
// epoch.
func (c *shareChange) assign() (mine assignor.Assignment, epoch int32) {
	g := c.g
	if g.targetEpoch >= c.epoch || c.s.assignedRecently(c.now, g.id, g.targetTime, shareAssignmentInterval) {
		return g.target[c.id], g.targetEpoch
	}
	members := maps.Clone(g.members)
	members[c.id] = &c.m
	in, ready := &assignor.Group{Same: true}, map[kafka.TopicID][]int32{}
	lists := sharedLists{}
	for _, id := range sortedKeys(members) {
		x, names := assignor.Member{ID: id, Before: g.target[id]}, members[id].SubscribedTopicNames
		x.Topics = lists.of("", names, func() (ids []kafka.TopicID) {
			for _, name := range names {
				if t := c.s.image.Topic(name); t != nil {
					ids, ready[t.ID] = append(ids, t.ID), g.stored[t.ID].initialized
				}
			}
			return ids
		})
		in.Members, in.Same = append(in.Members, x), in.Same && len(names) == len(c.topics)
	}
	for i, a := range assignor.Simple(in, ready) {
		id := in.Members[i].ID
		if old, ok := g.target[id]; !ok || !a.Equal(old) {
			c.add(&schema.ShareGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: id},
				&schema.ShareGroupTargetAssignmentMemberValue{TopicPartitions: assignmentRecord[schema.ShareGroupTargetAssignmentMemberValueTopicPartition](a)})
		}
		if id == c.id {
			mine = a
		}
	}
	c.add(&schema.ShareGroupTargetAssignmentMetadataKey{GroupID: g.id},
		&schema.ShareGroupTargetAssignmentMetadataValue{AssignmentEpoch: c.epoch, AssignmentTimestamp: c.now.UnixMilli()})
	c.s.noteAssigned(c.now, g.id, c.epoch)
	return mine, c.epoch
}

// adopt gives the member its target, except for topics to which it no longer subscribes.
func (c *shareChange) adopt(target assignor.Assignment, epoch int32) {
	m := &c.m
	if m.epoch == epoch && c.epoch == c.g.epoch {
		return
	}
	target = slices.DeleteFunc(slices.Clone(target), func(x assignor.Topic) bool {
		t := c.s.image.TopicByID(x.ID)
		return t == nil || !sortedHas(m.SubscribedTopicNames, t.Name)
	})
	if m.epoch != epoch {
		m.previousEpoch, m.epoch = m.epoch, epoch
	} else if target.Equal(m.assigned) {
		return
	}
	m.assigned = target
	c.add(&schema.ShareGroupCurrentMemberAssignmentKey{GroupID: c.g.id, MemberID: c.id}, &schema.ShareGroupCurrentMemberAssignmentValue{
		MemberEpoch: m.epoch, PreviousMemberEpoch: m.previousEpoch, State: memberStable,
		AssignedPartitions: assignmentRecord[schema.ShareGroupCurrentMemberAssignmentValueTopicPartitions](target),
	})
}

// watchShareSession removes a member if it sends no heartbeat in time.
func (s *Shard) watchShareSession(now time.Time, group, member string) {
	s.timers.Set(timer{shareSession, group, member}, now.Add(s.timing(group, shareSessionTimeout)), func(now time.Time) coordinator.Result {
		g, err := s.shareGroup(group)
		if err != nil || g.members[member] == nil {
			return coordinator.Result{}
		}
		s.noteMember(now, g, shareRemoved, g.members[member].identity(member), sessionExpired)
		return coordinator.Result{Records: s.removeShareMember(g, member)}
	})
}

// removeShareMember returns the records that remove a member.
func (s *Shard) removeShareMember(g *shareGroup, id string) []coordinator.Record {
	s.timers.Cancel(timer{shareSession, g.id, id})
	topics := maps.Clone(g.topics)
	countAll(topics, g.members[id].SubscribedTopicNames, -1)
	records := []coordinator.Record{
		{Key: &schema.ShareGroupCurrentMemberAssignmentKey{GroupID: g.id, MemberID: id}},
		{Key: &schema.ShareGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: id}},
		{Key: &schema.ShareGroupMemberMetadataKey{GroupID: g.id, MemberID: id}},
		{Key: &schema.ShareGroupMetadataKey{GroupID: g.id}, Value: &schema.ShareGroupMetadataValue{Epoch: g.epoch + 1, MetadataHash: s.metadataHash(topics)}},
	}
	if len(g.members) == 1 { // an empty group needs no assignment
		records = append(records, coordinator.Record{Key: &schema.ShareGroupTargetAssignmentMetadataKey{GroupID: g.id},
			Value: &schema.ShareGroupTargetAssignmentMetadataValue{AssignmentEpoch: g.epoch + 1}})
	}
	return records
}
