package group

import (
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// consumers contains state that all consumer groups of the shard share. It isn't in the log.
type consumers struct {
	// hashes caches the hashes of topics in the current metadata.
	hashes map[string]int64
	// newTopics is the metadata offset of the last topic creation.
	newTopics kafka.Offset
}

// replayConsumer applies a record of a consumer group.
func (s *Shard) replayConsumer(r *coordinator.Record) {
	switch k := r.Key.(type) {
	case *schema.ConsumerGroupMetadataKey:
		v, _ := r.Value.(*schema.ConsumerGroupMetadataValue)
		if v == nil {
			if g := s.consumerGroup(k.GroupID); g != nil {
				s.setGroup(k.GroupID, nil)
			}
			return
		}
		g := s.replayedGroup(k.GroupID)
		g.epoch, g.hash = v.Epoch, v.MetadataHash
	case *schema.ConsumerGroupPartitionMetadataKey:
		if r.Value != nil {
			s.replayedGroup(k.GroupID).oldMetadata = true
		} else if g := s.consumerGroup(k.GroupID); g != nil {
			g.oldMetadata = false
		}
	case *schema.ConsumerGroupMemberMetadataKey:
		if v, _ := r.Value.(*memberSubscription); v != nil {
			s.replayedGroup(k.GroupID).subscribe(k.MemberID, v)
		} else if g := s.consumerGroup(k.GroupID); g != nil {
			g.remove(k.MemberID)
		}
	case *schema.ConsumerGroupCurrentMemberAssignmentKey:
		if v, _ := r.Value.(*memberPartitions); v != nil {
			s.replayedGroup(k.GroupID).assign(k.MemberID, v)
		} else if g := s.consumerGroup(k.GroupID); g != nil && g.members[k.MemberID] != nil {
			g.assign(k.MemberID, &memberPartitions{MemberEpoch: epochLeaves, PreviousMemberEpoch: epochLeaves})
		}
	case *schema.ConsumerGroupTargetAssignmentMemberKey:
		if v, _ := r.Value.(*schema.ConsumerGroupTargetAssignmentMemberValue); v != nil {
			s.replayedGroup(k.GroupID).target[k.MemberID] = readAssignment(v.TopicPartitions)
		} else if g := s.consumerGroup(k.GroupID); g != nil {
			delete(g.target, k.MemberID)
		}
	case *schema.ConsumerGroupTargetAssignmentMetadataKey:
		if v, _ := r.Value.(*schema.ConsumerGroupTargetAssignmentMetadataValue); v != nil {
			s.replayedGroup(k.GroupID).setTarget(v.AssignmentEpoch, v.AssignmentTimestamp)
		} else if g := s.consumerGroup(k.GroupID); g != nil {
			g.setTarget(-1, 0)
		}
	case *schema.ConsumerGroupRegularExpressionKey:
		if v, _ := r.Value.(*schema.ConsumerGroupRegularExpressionValue); v != nil {
			s.replayedGroup(k.GroupID).resolve(k.RegularExpression, v)
		} else if g := s.consumerGroup(k.GroupID); g != nil {
			g.resolve(k.RegularExpression, nil)
		}
	}
}

// consumerGroup returns a consumer group or nil.
func (s *Shard) consumerGroup(id string) *consumerGroup {
	g, _ := s.groups[id].(*consumerGroup)
	return g
}

// replayedGroup returns the group to which a record belongs and creates it if necessary. It
// replaces a classic group that only exists because of committed offsets.
func (s *Shard) replayedGroup(id string) *consumerGroup {
	g := s.consumerGroup(id)
	if g == nil {
		g = newConsumerGroup(id)
		s.setGroup(id, g)
	}
	return g
}

// assignedTopic is a topic of an assignment in the log. Each record has its own name for this type.
type assignedTopic = struct {
	TopicID     kafka.UUID
	Partitions  []int32
	UnknownTags []schema.RawTag
}

// readAssignment converts an assignment from the log to its canonical order.
func readAssignment[T ~assignedTopic](topics []T) assignor.Assignment {
	a := make(assignor.Assignment, 0, len(topics))
	for _, x := range topics {
		t := assignedTopic(x)
		if len(t.Partitions) == 0 {
			continue
		}
		p := t.Partitions
		if !slices.IsSorted(p) {
			p = slices.Sorted(slices.Values(p))
		}
		a = append(a, assignor.Topic{ID: t.TopicID, Partitions: p})
	}
	slices.SortFunc(a, func(x, y assignor.Topic) int { return x.ID.Compare(y.ID) })
	return a
}

// consumerMetadataChanged makes consumer groups check their topics again if these have changed.
// They do so at the next heartbeat of a member.
func (s *Shard) consumerMetadataChanged(_ time.Time, changes *metadata.Changes) {
	changed := map[string]bool{}
	for t := range changes.Topics() {
		changed[t.Name] = true
		delete(s.consumers.hashes, t.Name)
		if t.Created {
			s.consumers.newTopics = s.image.Provenance().Offset
		}
	}
	if len(changed) == 0 {
		return
	}
	for _, g := range s.groups { // in any order because the groups are independent
		if g, ok := g.(*consumerGroup); ok && overlap(changed, g.topics) {
			g.refreshAt = time.Time{}
		}
	}
}

// overlap reports whether two maps have a common key.
func overlap[V, W any](a map[string]V, b map[string]W) bool {
	if len(a) > len(b) {
		return overlap(b, a)
	}
	for k := range a { // any order yields the same result
		if _, ok := b[k]; ok {
			return true
		}
	}
	return false
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
