package group

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// refreshInterval is the interval at which a group's metadata hash is recomputed even if nothing
// has changed. The value is Kafka's, almost 25 days.
const refreshInterval = math.MaxInt32 * time.Millisecond

// consumerChange is the effect of one request on a consumer group: a member joins or updates its
// subscription, and advances towards its target assignment. The group itself doesn't change until
// the records are replayed.
type consumerChange struct {
	s       *Shard
	now     time.Time
	g       *consumerGroup // before the change; not in the shard if it is new
	records []coordinator.Record
	from    *classicGroup // replaced by g, or nil

	// before is the member before the change. It is not in the group if it is new or if it replaces
	// another static member.
	before *consumerMember
	m      *consumerMember // after the change
	// left is the static member that this one replaces, or nil.
	left *consumerMember

	epoch   int32 // the group's epoch after the change
	changed bool  // the member's subscription has changed
}

func (c *consumerChange) add(key, value schema.Record) {
	c.records = append(c.records, coordinator.Record{Key: key, Value: value})
}

// setSubscription writes the member's subscription if it has changed. It reports whether the set of
// topic names has changed.
func (c *consumerChange) setSubscription() bool {
	if equalSubscriptions(&c.before.memberSubscription, &c.m.memberSubscription) {
		return false
	}
	c.add(&schema.ConsumerGroupMemberMetadataKey{GroupID: c.g.id, MemberID: c.m.id}, subscriptionRecord(c.m))
	return !slices.Equal(c.before.SubscribedTopicNames, c.m.SubscribedTopicNames)
}

func equalSubscriptions(a, b *memberSubscription) bool {
	if a.RebalanceTimeoutMs != b.RebalanceTimeoutMs || a.ClientID != b.ClientID || a.ClientHost != b.ClientHost ||
		!equalText(a.InstanceID, b.InstanceID) || !equalText(a.RackID, b.RackID) || !equalText(a.ServerAssignor, b.ServerAssignor) ||
		!equalText(a.SubscribedTopicRegex, b.SubscribedTopicRegex) || !slices.Equal(a.SubscribedTopicNames, b.SubscribedTopicNames) {
		return false
	}
	x, y := a.ClassicMemberMetadata, b.ClassicMemberMetadata
	if x == nil || y == nil {
		return x == y
	}
	return x.SessionTimeoutMs == y.SessionTimeoutMs && slices.EqualFunc(x.SupportedProtocols, y.SupportedProtocols, func(p, q classicSupport) bool {
		return p.Name == q.Name && string(p.Metadata) == string(q.Metadata)
	})
}

func equalText(a, b *string) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

// topicsAfter returns, for each topic, how many members and regular expressions refer to it after
// the change. It excludes topics that the member's new regular expression adds because these aren't
// known yet.
func (c *consumerChange) topicsAfter() map[string]int {
	if slices.Equal(c.before.SubscribedTopicNames, c.m.SubscribedTopicNames) && c.g.members[c.before.id] != nil && c.before.regex() == c.m.regex() {
		return c.g.topics
	}
	topics := maps.Clone(c.g.topics)
	if old := c.replaced(); old != nil {
		for _, t := range old.SubscribedTopicNames {
			count(topics, t, -1)
		}
	}
	for _, t := range c.m.SubscribedTopicNames {
		count(topics, t, 1)
	}
	if old := c.before.regex(); old != "" && old != c.m.regex() && c.g.regexes[old] == 1 {
		if r := c.g.resolved[old]; r != nil {
			for _, t := range r.Topics {
				count(topics, t, -1)
			}
		}
	}
	return topics
}

// replaced returns the group member that c.m replaces: another static member, or its own previous
// state. It returns nil if the member is new.
func (c *consumerChange) replaced() *consumerMember {
	if c.left != nil {
		return c.left
	}
	return c.g.members[c.m.id]
}

// setEpoch bumps the group's epoch if bump is set or if the topics' metadata has changed.
func (c *consumerChange) setEpoch(bump bool) {
	if !bump && c.now.Before(c.g.refreshAt) && c.g.epoch >= c.g.refreshEpoch {
		return
	}
	hash := c.s.metadataHash(c.topicsAfter())
	if bump || hash != c.g.hash {
		c.epoch++
		c.add(&schema.ConsumerGroupMetadataKey{GroupID: c.g.id}, &schema.ConsumerGroupMetadataValue{Epoch: c.epoch, MetadataHash: hash})
		c.s.note(c.now, c.g.id, "consumer group needs a new assignment", "epoch", c.epoch)
	}
	c.g.refreshAt, c.g.refreshEpoch = c.now.Add(refreshInterval), c.epoch
	if c.g.oldMetadata {
		c.add(&schema.ConsumerGroupPartitionMetadataKey{GroupID: c.g.id}, nil)
	}
}

// metadataHash returns the metadata hash for a group with the given topics.
func (s *Shard) metadataHash(topics map[string]int) int64 {
	names := make([]string, 0, len(topics))
	for name := range topics { // in any order because they are sorted below
		if s.image.Topic(name) != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if s.consumers.hashes == nil {
		s.consumers.hashes = map[string]int64{}
	}
	hashes := make([]int64, len(names))
	for i, name := range names {
		h, ok := s.consumers.hashes[name]
		if !ok {
			h = topicHash(s.image.Topic(name), s.image)
			s.consumers.hashes[name] = h
		}
		hashes[i] = h
	}
	return groupHash(hashes)
}

// assign computes a new target assignment if it is older than the group's epoch, unless the last
// one was computed only recently. It returns the member's target and its epoch.
func (c *consumerChange) assign() (assignor.Assignment, int32, error) {
	g := c.g
	old := c.replaced()
	mine := func() assignor.Assignment {
		if old == nil {
			return nil
		}
		return g.target[old.id]
	}
	if g.targetEpoch >= c.epoch || c.s.assignedRecently(c.now, g.id, g.targetTime, assignmentInterval) {
		return mine(), g.targetEpoch, nil
	}

	name := c.s.assignorOf(c.votesAfter())
	assign := assignor.ByName(name)
	if assign == nil {
		return nil, 0, kerr.UnknownServerError.With("Failed to compute a new target assignment for epoch %d: no assignor %s", c.epoch, name)
	}

	members := make([]*consumerMember, 0, len(g.members)+1)
	for _, m := range g.members { // in any order because they are sorted below
		if m != old && m.id != c.m.id {
			members = append(members, m)
		}
	}
	members = append(members, c.m)
	slices.SortFunc(members, func(a, b *consumerMember) int { return cmp.Compare(a.id, b.id) })
	in := c.s.assignorInput(g, members)
	before := make([]bool, len(members)) // whether the log contains a target for the member
	for i, m := range members {
		from := m.id
		if m == c.m && old != nil {
			from = old.id
		}
		in.Members[i].Before, before[i] = g.target[from]
	}
	var target assignor.Assignment
	for i, a := range assign(in) {
		m := members[i]
		if !before[i] || !a.Equal(in.Members[i].Before) {
			c.add(&schema.ConsumerGroupTargetAssignmentMemberKey{GroupID: g.id, MemberID: m.id}, targetRecord(a))
		}
		if m == c.m {
			target = a
		}
	}
	c.add(&schema.ConsumerGroupTargetAssignmentMetadataKey{GroupID: g.id},
		&schema.ConsumerGroupTargetAssignmentMetadataValue{AssignmentEpoch: c.epoch, AssignmentTimestamp: c.now.UnixMilli()})
	c.s.noteAssigned(c.now, g.id, c.epoch)
	return target, c.epoch, nil
}

// noteAssigned notes that the current operation, which began at start, has computed an assignment.
//
// The interval until the next one counts from the end of that work. Otherwise an assignment that
// takes longer than the interval would be followed by another for each waiting member, and no other
// group would get a turn. A shard has no clock, so it learns the end from a timer that is due.
func (s *Shard) noteAssigned(start time.Time, group string, epoch int32) {
	s.note(start, group, "computed a new assignment", "epoch", epoch)
	s.timers.Set(timer{kind: assignmentEnd, group: group}, start, func(end time.Time) coordinator.Result {
		var targetTime *int64
		switch g := s.groups[group].(type) {
		case *consumerGroup:
			targetTime = &g.targetTime
		case *shareGroup:
			targetTime = &g.targetTime
		case *streamsGroup:
			targetTime = &g.targetTime
		}
		if inEffect := targetTime != nil && *targetTime == start.UnixMilli(); inEffect {
			*targetTime = end.UnixMilli()
		}
		return coordinator.Result{}
	})
}

// assignedRecently reports whether a group's target assignment is younger than its interval. Its
// time may be in the future if another coordinator computed it, because clocks can differ.
func (s *Shard) assignedRecently(now time.Time, group string, targetTime int64, interval timing) bool {
	age := now.Sub(time.UnixMilli(targetTime))
	if s.timers.Has(timer{kind: assignmentEnd, group: group}) {
		age = 0
	}
	return targetTime != 0 && 0 <= age && age < s.timing(group, interval)
}

// assignorInput creates an assignor's input from the members. Members that subscribe to the same
// topics share the list of topic ids.
//
// Same is always computed from all members. Kafka ignores a member that has just joined without
// topics. If that member happens to be the first one in its hash table, all other members lose
// their partitions, which remain unassigned until the group's epoch is bumped again.
func (s *Shard) assignorInput(g *consumerGroup, members []*consumerMember) *assignor.Group {
	in := &assignor.Group{Members: make([]assignor.Member, len(members)), Partitions: map[kafka.TopicID]int32{}, Same: true}
	first := members[0]
	lists := sharedLists{}
	for i, m := range members {
		x := &in.Members[i]
		x.ID, x.InstanceID = m.id, deref(m.InstanceID)
		x.Topics = lists.of(m.regex(), m.SubscribedTopicNames, func() (ids []kafka.TopicID) {
			// As in Kafka, members using both names and a regular expression are never considered
			// equal.
			in.Same = in.Same && m.regex() == first.regex() && slices.Equal(m.SubscribedTopicNames, first.SubscribedTopicNames) &&
				(m.regex() == "" || len(m.SubscribedTopicNames) == 0)
			names := m.SubscribedTopicNames
			if r := g.resolved[m.regex()]; r != nil {
				names = slices.Concat(names, r.Topics)
			}
			for _, name := range names {
				if t := s.image.Topic(name); t != nil {
					ids, in.Partitions[t.ID] = append(ids, t.ID), int32(t.Len())
				}
			}
			return ids
		})
	}
	return in
}

// sharedLists lets the members with equal subscriptions share one list of topic ids. It has the
// last subscription with each outline.
type sharedLists map[subscriptionOutline]sharedList

type subscriptionOutline struct {
	regex, firstName string
	names            int
}

type sharedList struct {
	names []string
	ids   []kafka.TopicID
}

// of returns the distinct ids of a subscription in ascending order. It calls find if it lacks them.
func (l sharedLists) of(regex string, names []string, find func() []kafka.TopicID) []kafka.TopicID {
	key := subscriptionOutline{regex: regex, names: len(names)}
	if len(names) > 0 {
		key.firstName = names[0]
	}
	if list, ok := l[key]; !ok || !slices.Equal(list.names, names) {
		ids := find()
		slices.SortFunc(ids, kafka.TopicID.Compare)
		l[key] = sharedList{names, slices.Compact(ids)}
	}
	return l[key].ids
}

// assignorOf returns the name of the assignor that a group with these votes uses.
func (s *Shard) assignorOf(v votes) string {
	if name := v.winner(); name != "" {
		return name
	}
	return Assignors(s.opts.Config())[0]
}

// timing is a timeout or interval that can be configured per group. The broker's limits may have
// changed since the group's value was set, so the value is clamped to them.
type timing struct {
	key      string
	min, max func(*config.Broker) time.Duration
}

var (
	sessionTimeout     = timing{"consumer.session.timeout.ms", (*config.Broker).GroupConsumerMinSessionTimeout, (*config.Broker).GroupConsumerMaxSessionTimeout}
	heartbeatInterval  = timing{"consumer.heartbeat.interval.ms", (*config.Broker).GroupConsumerMinHeartbeatInterval, (*config.Broker).GroupConsumerMaxHeartbeatInterval}
	assignmentInterval = timing{"consumer.assignment.interval.ms", (*config.Broker).GroupConsumerMinAssignmentInterval, (*config.Broker).GroupConsumerMaxAssignmentInterval}
)

// timing returns a group's value for a timing: its own, or the broker's default.
func (s *Shard) timing(group string, t timing) time.Duration {
	c := s.opts.Config()
	own, ok := s.image.ConfigValue(metadata.Resource{Type: metadata.ResourceGroup, Name: group}, t.key)
	if !ok {
		return duration.Millis(c.GroupValue(t.key, nil).Int)
	}
	v := c.GroupValue(t.key, map[string]string{t.key: own}).Int
	return min(max(duration.Millis(v), t.min(c)), t.max(c))
}
