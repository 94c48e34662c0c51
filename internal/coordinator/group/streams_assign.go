package group

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/streams"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

var (
	streamsSessionTimeout     = timing{"streams.session.timeout.ms", (*config.Broker).GroupStreamsMinSessionTimeout, (*config.Broker).GroupStreamsMaxSessionTimeout}
	streamsHeartbeatInterval  = timing{"streams.heartbeat.interval.ms", (*config.Broker).GroupStreamsMinHeartbeatInterval, (*config.Broker).GroupStreamsMaxHeartbeatInterval}
	streamsAssignmentInterval = timing{"streams.assignment.interval.ms", (*config.Broker).GroupStreamsMinAssignmentInterval, (*config.Broker).GroupStreamsMaxAssignmentInterval}
)

// setting returns a group's value for a key: its own, or the broker's default.
func (s *Shard) setting(group, key string) config.Value {
	if own, ok := s.image.ConfigValue(metadata.Resource{Type: metadata.ResourceGroup, Name: group}, key); ok {
		return s.opts.Config().GroupValue(key, map[string]string{key: own})
	}
	return s.opts.Config().GroupValue(key, nil)
}

func (s *Shard) standbys(group string) int {
	return max(0, min(int(s.setting(group, "streams.num.standby.replicas").Int), s.opts.Config().GroupStreamsMaxStandbyReplicas()))
}

// requiredTags returns the client tags that all members should have. As in Kafka 4.4, the assignor
// doesn't use them.
func (s *Shard) requiredTags(group string) []string {
	return s.setting(group, "streams.rack.aware.assignment.tags").List
}

// setEpoch bumps the group's epoch if bump is set, or if its topics or settings have changed.
func (c *streamsChange) setEpoch(bump bool) {
	type setting = schema.StreamsGroupMetadataValueLastAssignmentConfig
	g := c.g
	v := g.StreamsGroupMetadataValue
	v.MetadataHash, v.ValidatedTopologyEpoch = g.planHash, -1
	if g.plan.Ready() {
		v.ValidatedTopologyEpoch = c.topology.Record.Epoch
	}
	v.LastAssignmentConfigs = []setting{{Key: "num.standby.replicas", Value: strconv.Itoa(c.s.standbys(g.id))}}
	if tags := c.s.requiredTags(g.id); len(tags) > 0 {
		v.LastAssignmentConfigs = append(v.LastAssignmentConfigs, setting{Key: "rack.aware.assignment.tags", Value: strings.Join(tags, ",")})
	}
	if bump || v.MetadataHash != g.MetadataHash || v.ValidatedTopologyEpoch != g.ValidatedTopologyEpoch ||
		!slices.EqualFunc(v.LastAssignmentConfigs, g.LastAssignmentConfigs, func(a, b setting) bool { return a.Key == b.Key && a.Value == b.Value }) {
		v.Epoch++
		c.add(&schema.StreamsGroupMetadataKey{GroupID: g.id}, &v)
		if g.plan.Ready() {
			c.s.note(c.now, g.id, "streams group needs a new assignment", "epoch", v.Epoch)
		} else {
			c.s.note(c.now, g.id, "streams group is not ready", "epoch", v.Epoch, "reason", g.plan.Problem.StatusDetail)
		}
	}
	c.epoch = v.Epoch
}

// delayAssignment lets the first member of a group wait for others, so that tasks don't move right
// after they have started.
func (s *Shard) delayAssignment(now time.Time, group string) {
	key, delay := timer{kind: streamsDelay, group: group}, s.setting(group, "streams.initial.rebalance.delay.ms").Int
	if delay <= 0 || s.timers.Has(key) {
		return
	}
	s.timers.Set(key, now.Add(millis(int32(delay))), func(now time.Time) (out coordinator.Result) {
		// Without a current plan, the next heartbeat computes the assignment.
		if g, err := s.streamsGroup(group); err == nil && g.Epoch > g.targetEpoch && g.plan != nil && g.planHash == g.MetadataHash {
			out.Records = s.assignTasks(now, g, g.Epoch, g.members, maps.Clone(g.target))
		}
		return out
	})
}

// assign computes a new target assignment if one is due. It returns the member's target and its
// epoch.
func (c *streamsChange) assign() (streams.Tasks, int32) {
	g := c.g
	mine, had := g.target[c.before.id]
	switch {
	case c.s.timers.Has(timer{kind: streamsDelay, group: g.id}):
		c.notify(streams.AssignmentDelayed, "Assignment delayed due to the configured initial rebalance delay.")
	case g.targetEpoch >= c.epoch:
	case c.s.assignedRecently(c.now, g.id, g.targetTime, streamsAssignmentInterval):
		// Java's client takes this status for "not ready", and stops processing its tasks.
		if len(c.m.Assigned) == 0 {
			c.notify(streams.AssignmentDelayed, "Assignment delayed due to the configured assignment interval.")
		}
	default:
		target := maps.Clone(g.target)
		if had {
			target[c.m.id] = mine
		}
		c.records = append(c.records, c.s.assignTasks(c.now, g, c.epoch, c.membersAfter(), target)...)
		return target[c.m.id], c.epoch
	}
	return mine, g.targetEpoch
}

// membersAfter returns the group's members after the change.
func (c *streamsChange) membersAfter() map[string]*streamsMember {
	members := maps.Clone(c.g.members)
	delete(members, c.before.id)
	members[c.m.id] = &c.m
	return members
}

// assignTasks updates target for an epoch, and returns the records of the changes.
func (s *Shard) assignTasks(now time.Time, g *streamsGroup, epoch int32, members map[string]*streamsMember, target map[string]streams.Tasks) (out []coordinator.Record) {
	ids := sortedKeys(members)
	in := make([]streams.Member, len(ids))
	for i, id := range ids {
		in[i] = streams.Member{Process: members[id].ProcessID, Tasks: members[id].Assigned, Offsets: g.offsets[id]}
	}
	for i, tasks := range streams.Assign(g.plan, in, s.standbys(g.id)) {
		if old, ok := target[ids[i]]; !ok || !slices.Equal(old, tasks) {
			target[ids[i]] = tasks
			out = append(out, coordinator.Record{Key: &schema.StreamsGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: ids[i]}, Value: tasks.TargetRecord()})
		}
	}
	s.noteAssigned(now, g.id, epoch)
	return append(out, coordinator.Record{Key: &schema.StreamsGroupTargetAssignmentMetadataKey{GroupID: g.id},
		Value: &schema.StreamsGroupTargetAssignmentMetadataValue{AssignmentEpoch: epoch, AssignmentTimestamp: now.UnixMilli()}})
}

// advance moves the member towards its target.
func (c *streamsChange) advance(target streams.Tasks, epoch int32) {
	next := c.m.Advance(target, epoch, c.req.reported(), func(t streams.Task) bool {
		for _, other := range c.g.members { // any order yields the same result
			if other != c.before && other.Blocks(t, other.ProcessID == c.m.ProcessID) {
				return true
			}
		}
		return false
	})
	if !next.Equal(c.m.Progress) {
		c.m.Progress = next
		c.writeProgress()
		c.s.watchRevocation(c.now, c.g.id, &c.m)
	}
}
