package group

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/streams"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// streamsChange is the effect of one heartbeat on a streams group. Apart from its streamsMemory,
// the group doesn't change until the records are replayed.
type streamsChange struct {
	s       *Shard
	now     time.Time
	req     *StreamsHeartbeat
	g       *streamsGroup // not in the shard if it is new
	records []coordinator.Record
	status  []streams.Status

	// before is the member before the change. It has another id than m if m replaces a static
	// member.
	before *streamsMember
	// The remaining fields contain the state after the change.
	m        streamsMember
	topology *streams.Topology
	epoch    int32 // of the group
}

func (c *streamsChange) add(key, value schema.Record) {
	c.records = append(c.records, coordinator.Record{Key: key, Value: value})
}

func (c *streamsChange) notify(code int8, format string, args ...any) {
	c.status = append(c.status, *streams.NewStatus(code, format, args...))
}

// StreamsGroupHeartbeat handles the heartbeat of a Kafka Streams thread. It also returns the
// internal topics that the caller must create. It must not modify them.
func (s *Shard) StreamsGroupHeartbeat(now time.Time, call coordinator.Call, req *StreamsHeartbeat) (coordinator.Result, []kmsg.CreateTopicsRequestTopic) {
	if req.MemberEpoch < 0 {
		return s.streamsMemberLeaves(now, call, req), nil
	}
	c := &streamsChange{s: s, now: now, req: req, status: []streams.Status{}}
	if err := c.findGroup(); err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err)), nil
	}
	if err := c.findMember(); err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err)), nil
	}
	changed := c.setMetadata()
	if err := c.setTopology(); err != nil {
		return coordinator.Refuse(call, s.noteRefusal(now, req.Group, req.MemberID, err)), nil
	}
	if old := s.groups[req.Group]; old != nil && old != c.g {
		old.cancelTimers(s)
	}
	if c.before.id != c.m.id {
		s.noteReplaced(now, c.g, c.before.identity(), c.m.id)
	}
	if req.MemberEpoch == epochJoins {
		s.noteMember(now, c.g, memberJoined, c.m.identity(), "", "process", c.m.ProcessID)
	}
	c.remember()
	c.setEpoch(changed)
	if c.g.empty() {
		s.delayAssignment(now, c.g.id)
	}
	c.advance(c.assign())
	s.watchStreamsSession(now, c.g.id, c.m.id)
	out := coordinator.Answer(call, c.response())
	out.Records = c.records
	return out, c.g.plan.Create
}

// findGroup looks up the group. A joining member creates it, which replaces an empty classic group.
func (c *streamsChange) findGroup() (err error) {
	old, joins := c.s.groups[c.req.Group], c.req.MemberEpoch == epochJoins
	switch {
	case old == nil && !joins:
		return c.s.missingGroup().With("Streams group %s not found.", c.req.Group)
	case old == nil:
		c.g = newStreamsGroup(c.req.Group)
	case joins && old.kind() == kindClassic && old.empty():
		c.g, c.records = newStreamsGroup(c.req.Group), old.appendTombstones(nil)
	default:
		c.g, err = c.s.streamsGroup(c.req.Group)
	}
	return err
}

// findMember looks up the sender. If it joins, it is new or replaces a static member that has left.
func (c *streamsChange) findMember() (err error) {
	g, req := c.g, c.req
	if req.MemberEpoch != epochJoins {
		if c.before, err = g.sender(req); err != nil {
			return err
		}
		c.m = *c.before
		return c.checkEpoch()
	}
	old := g.staticMember(req.MemberID, req.InstanceID)
	switch limit := c.s.opts.Config().GroupStreamsMaxSize(); {
	case old == nil && g.members[req.MemberID] == nil && len(g.members) >= limit:
		return kerr.GroupMaxSizeReached.With("The streams group has reached its maximum capacity of %d members.", limit)
	case old == nil:
		c.before = g.member(req.MemberID)
		c.m = *c.before
		return nil
	case old.Epoch != epochLeavesForNow:
		return unreleasedInstance(req.MemberID, *req.InstanceID, old.id)
	case old.id != req.MemberID && g.members[req.MemberID] != nil:
		// Overwriting that member would release tasks that it still runs.
		return kerr.InvalidRequest.With("Member %s is already in the group without the instance id %s.", req.MemberID, *req.InstanceID)
	}
	c.before, c.m = old, *old
	c.m.id, c.m.Epoch, c.m.PreviousEpoch = req.MemberID, 0, 0
	c.records = append(c.records, g.removal(old.id)...)
	c.writeMetadata()
	c.add(&schema.StreamsGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: c.m.id}, g.target[old.id].TargetRecord())
	c.writeProgress()
	return nil
}

// sender returns the member that has sent a heartbeat other than its first.
func (g *streamsGroup) sender(req *StreamsHeartbeat) (*streamsMember, error) {
	if req.InstanceID == nil {
		if m := g.members[req.MemberID]; m != nil {
			return m, nil
		}
		return nil, unknownMember(g.id, req.MemberID)
	}
	m := g.staticMember(req.MemberID, req.InstanceID)
	if m == nil {
		return nil, unknownInstance(*req.InstanceID)
	}
	if m.id != req.MemberID {
		return nil, fencedInstance(req.MemberID, *req.InstanceID, m.id)
	}
	return m, nil
}

// checkEpoch accepts the member's epoch. It also accepts the previous one if the member has no task
// that it must not have, because the response with the new epoch may have been lost.
func (c *streamsChange) checkEpoch() error {
	than := "greater"
	switch epoch := c.req.MemberEpoch; {
	case epoch == c.m.Epoch:
		return nil
	case epoch < c.m.Epoch:
		has := c.req.reported()
		if epoch == c.m.PreviousEpoch && has != nil && !slices.ContainsFunc(has, func(t streams.Task) bool { return !c.m.Assigned.Has(t) }) {
			return nil
		}
		than = "smaller"
	}
	return kerr.FencedMemberEpoch.With("The streams group member has a %s member epoch (%d) than the one known by the group coordinator (%d). The member must abandon all its partitions and rejoin.",
		than, c.req.MemberEpoch, c.m.Epoch)
}

func (c *streamsChange) writeMetadata() {
	v := c.m.streamsMetadata
	c.add(&schema.StreamsGroupMemberMetadataKey{GroupID: c.g.id, MemberID: c.m.id}, &v)
}

func (c *streamsChange) writeProgress() {
	c.add(&schema.StreamsGroupCurrentMemberAssignmentKey{GroupID: c.g.id, MemberID: c.m.id}, c.m.Progress.Record())
}

// setMetadata writes the member's metadata if it has changed, and reports whether the group needs a
// new assignment. A static member can return from another address without causing one.
func (c *streamsChange) setMetadata() bool {
	c.m.streamsMetadata = c.req.update(c.m.streamsMetadata)
	a, b := c.before, &c.m
	samePlace := a.TopologyEpoch == b.TopologyEpoch && a.ProcessID == b.ProcessID && equalText(a.RackID, b.RackID) &&
		slices.EqualFunc(a.ClientTags, b.ClientTags, func(x, y clientTag) bool { return x.Key == y.Key && x.Value == y.Value })
	if samePlace && !c.endpointChanged() && a.ClientID == b.ClientID && a.ClientHost == b.ClientHost &&
		a.RebalanceTimeoutMs == b.RebalanceTimeoutMs && equalText(a.InstanceID, b.InstanceID) {
		return false
	}
	c.writeMetadata()
	return !samePlace || c.req.InstanceID == nil
}

func (c *streamsChange) endpointChanged() bool {
	a, b := c.before.UserEndpoint, c.m.UserEndpoint
	if a == nil || b == nil {
		return a != b
	}
	return a.Host != b.Host || a.Port != b.Port
}

// setTopology writes the topology of the first member, and checks the request against the group's
// topology. It brings the group's plan up to date.
func (c *streamsChange) setTopology() error {
	g, sent := c.g, c.req.topology
	c.topology = cmp.Or(g.topology, sent)
	switch {
	case c.topology == nil:
		return kerr.FencedMemberEpoch.With("The group has no topology. The member must rejoin.")
	case g.topology == nil:
		g.plan = nil
		c.add(&schema.StreamsGroupTopologyKey{GroupID: g.id}, sent.Record)
	case c.m.TopologyEpoch < g.topology.Record.Epoch:
		c.notify(streams.StaleTopology, "The member's topology epoch %d is behind the group's topology epoch %d.", c.m.TopologyEpoch, g.topology.Record.Epoch)
	case sent != nil && !sent.Equal(g.topology):
		return kerr.InvalidRequest.With("Topology updates are not supported yet.")
	}
	if hash := c.s.metadataHash(c.topology.Topics); g.plan == nil || hash != g.planHash {
		plan, err := c.topology.Plan(c.s.partitionCount)
		if err != nil {
			return err
		}
		g.plan, g.planHash = plan, hash
	}
	return g.plan.CheckTasks(slices.Concat(c.req.ActiveTasks, c.req.StandbyTasks, c.req.WarmupTasks))
}

// partitionCount returns the number of partitions of a topic, or 0 if it doesn't exist.
func (s *Shard) partitionCount(topic string) int32 {
	if t := s.image.Topic(topic); t != nil {
		return int32(t.Len())
	}
	return 0
}

// remember stores the parts of the request that don't go into the log.
func (c *streamsChange) remember() {
	if c.req.TaskOffsets != nil {
		c.g.offsets[c.m.id] = c.req.TaskOffsets
	}
	if c.req.TaskEndOffsets != nil {
		c.g.endOffsets[c.m.id] = c.req.TaskEndOffsets
	}
	if c.req.ShutdownApplication {
		c.g.shutdownBy = cmp.Or(c.g.shutdownBy, c.m.id)
	}
}
