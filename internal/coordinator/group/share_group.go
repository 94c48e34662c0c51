package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// shareGroup is a group whose members read the same partitions together (KIP-932).
//
// It has an epoch and a target assignment like a consumerGroup. No member owns a partition, so a
// member adopts its target at once. The group has no committed offsets: the share coordinators
// store its progress. Everything here is stored in the log.
type shareGroup struct {
	id    string
	epoch int32
	hash  int64 // the metadata hash of the topics when epoch was last bumped

	members map[string]*shareMember
	topics  map[string]int // number of members that subscribe to a topic

	target      map[string]assignor.Assignment
	targetEpoch int32
	targetTime  int64 // in milliseconds, or 0 if it is irrelevant

	stored shareState
}

// shareMember is a member of a share group. SubscribedTopicNames is sorted and has no duplicates.
type shareMember struct {
	schema.ShareGroupMemberMetadataValue
	epoch, previousEpoch int32
	assigned             assignor.Assignment
}

func newShareGroup(id string) *shareGroup {
	return &shareGroup{
		id: id, epoch: 1, targetEpoch: 1,
		members: map[string]*shareMember{}, topics: map[string]int{}, target: map[string]assignor.Assignment{},
	}
}

// shareGroup returns a share group, or the error for clients.
func (s *Shard) shareGroup(id string) (*shareGroup, error) { return asShareGroup(id, s.groups[id]) }

func asShareGroup(id string, found group) (*shareGroup, error) {
	switch g := found.(type) {
	case nil:
		return nil, groupNotFound(id)
	case *shareGroup:
		return g, nil
	}
	return nil, kerr.GroupIDNotFound.With("Group %s is not a share group.", id)
}

// replayShare applies a record if it belongs to a share group, and reports whether it does.
func (s *Shard) replayShare(r *coordinator.Record) bool {
	switch k := r.Key.(type) {
	case *schema.ShareGroupMetadataKey:
		g := replayed(s, r, k.GroupID, newShareGroup)
		if v, ok := r.Value.(*schema.ShareGroupMetadataValue); ok {
			g.epoch, g.hash = v.Epoch, v.MetadataHash
		} else if s.groups[g.id] == g {
			s.setGroup(g.id, nil)
		}
	case *schema.ShareGroupMemberMetadataKey:
		g := replayedMember(s, r, k.GroupID, k.MemberID, newShareGroup)
		m := g.addMember(k.MemberID)
		countAll(g.topics, m.SubscribedTopicNames, -1)
		if v, ok := r.Value.(*schema.ShareGroupMemberMetadataValue); ok {
			m.ShareGroupMemberMetadataValue = *v
			m.SubscribedTopicNames = distinct(v.SubscribedTopicNames)
			countAll(g.topics, m.SubscribedTopicNames, 1)
		} else {
			delete(g.members, k.MemberID)
		}
	case *schema.ShareGroupCurrentMemberAssignmentKey:
		g := replayedMember(s, r, k.GroupID, k.MemberID, newShareGroup)
		if v, ok := r.Value.(*schema.ShareGroupCurrentMemberAssignmentValue); ok {
			m := g.addMember(k.MemberID)
			m.epoch, m.previousEpoch, m.assigned = v.MemberEpoch, v.PreviousMemberEpoch, readAssignment(v.AssignedPartitions)
		} else if m := g.members[k.MemberID]; m != nil {
			m.epoch, m.previousEpoch, m.assigned = epochLeaves, epochLeaves, nil
		}
	case *schema.ShareGroupTargetAssignmentMemberKey:
		g := replayedMember(s, r, k.GroupID, k.MemberID, newShareGroup)
		if v, ok := r.Value.(*schema.ShareGroupTargetAssignmentMemberValue); ok {
			g.target[k.MemberID] = readAssignment(v.TopicPartitions)
		} else {
			delete(g.target, k.MemberID)
		}
	case *schema.ShareGroupTargetAssignmentMetadataKey:
		g := replayed(s, r, k.GroupID, newShareGroup)
		g.targetEpoch, g.targetTime = 1, 0
		if v, ok := r.Value.(*schema.ShareGroupTargetAssignmentMetadataValue); ok {
			g.targetEpoch, g.targetTime = v.AssignmentEpoch, v.AssignmentTimestamp
		}
	case *schema.ShareGroupStatePartitionMetadataKey:
		v, _ := r.Value.(*schema.ShareGroupStatePartitionMetadataValue)
		replayed(s, r, k.GroupID, newShareGroup).stored = readShareState(v)
	default:
		return false
	}
	return true
}

// addMember returns a member, and adds it if it is new.
func (g *shareGroup) addMember(id string) *shareMember {
	if g.members[id] == nil {
		g.members[id] = &shareMember{previousEpoch: -1}
	}
	return g.members[id]
}

func countAll(in map[string]int, keys []string, n int) {
	for _, key := range keys {
		count(in, key, n)
	}
}

func (g *shareGroup) name() string         { return g.id }
func (g *shareGroup) kind() string         { return kindShare }
func (g *shareGroup) protocolType() string { return kindShare }
func (g *shareGroup) empty() bool          { return len(g.members) == 0 }

func (g *shareGroup) state() string {
	if g.empty() {
		return "Empty"
	}
	return "Stable"
}

func (g *shareGroup) checkCommit(*committer) (perPartition, error) {
	return nil, notConsumerGroup(g.id)
}

func (g *shareGroup) checkFetch(*string, int32) error { return nil }
func (g *shareGroup) checkDeleteOffsets() error       { return notConsumerGroup(g.id) }
func (g *shareGroup) subscribed(topic string) bool    { return g.topics[topic] > 0 }
func (g *shareGroup) retention() retention            { return retention{never: true} }

func (g *shareGroup) checkDelete() error {
	if !g.empty() {
		return kerr.NonEmptyGroup
	}
	return nil
}

// appendTombstones is only called for an empty group.
func (g *shareGroup) appendTombstones(to []coordinator.Record) []coordinator.Record {
	return append(to,
		coordinator.Record{Key: &schema.ShareGroupTargetAssignmentMetadataKey{GroupID: g.id}},
		coordinator.Record{Key: &schema.ShareGroupStatePartitionMetadataKey{GroupID: g.id}},
		coordinator.Record{Key: &schema.ShareGroupMetadataKey{GroupID: g.id}})
}

func (g *shareGroup) cancelTimers(s *Shard) {
	for _, id := range sortedKeys(g.members) {
		s.timers.Cancel(timer{shareSession, g.id, id})
	}
}

func (g *shareGroup) loaded(s *Shard, now time.Time, _ *coordinator.Result) {
	for _, id := range sortedKeys(g.members) {
		s.watchShareSession(now, g.id, id)
	}
	// The previous coordinator's requests may still be under way.
	for _, id := range g.stored.topicIDs() {
		if g.stored[id].busy() {
			s.awaitInitialization(now, g.id, id)
		}
	}
}

// ShareGroupDescribe responds with the state and the members of share groups.
func (s *Shard) ShareGroupDescribe(call coordinator.Call, groups []string) coordinator.Result {
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	read := reader{s: s}
	for _, name := range groups {
		d := kmsg.NewShareGroupDescribeResponseGroup()
		g, err := asShareGroup(name, read.group(name))
		d.GroupID, d.ErrorCode, d.ErrorMessage = name, kerr.Code(err), kerr.Message(err)
		if err == nil {
			d.GroupState, d.GroupEpoch, d.AssignmentEpoch, d.Assignor = g.state(), g.epoch, g.targetEpoch, "simple"
			for _, id := range sortedKeys(g.members) {
				d.Members = append(d.Members, s.describeShareMember(id, g.members[id]))
			}
		}
		resp.Groups = append(resp.Groups, d)
	}
	return coordinator.AnswerAtOnce(call, resp)
}

func (s *Shard) describeShareMember(id string, m *shareMember) kmsg.ShareGroupDescribeResponseGroupMember {
	d := kmsg.ShareGroupDescribeResponseGroupMember{
		MemberID: id, RackID: m.RackID, MemberEpoch: m.epoch, ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopicNames: m.SubscribedTopicNames,
	}
	for _, t := range s.describePartitions(m.assigned) {
		d.Assignment.TopicPartitions = append(d.Assignment.TopicPartitions, kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition(t))
	}
	return d
}
