package group

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/assignor"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// reportedTopic lists partitions that a member reports as owned. A nil list means that the member
// reported nothing, whereas an empty one means that it owns no partitions.
type reportedTopic = kmsg.ConsumerGroupHeartbeatRequestTopic

// reconcile advances the member one step towards its target and writes its new partitions. owned
// contains the partitions that the member reports as owned.
func (c *consumerChange) reconcile(target assignor.Assignment, epoch int32, owned []reportedTopic) error {
	if !c.changed && c.m.reconciledTo(epoch) {
		return nil
	}
	r := &reconciler{g: c.g, m: c.m, target: target, epoch: epoch, owned: owned, subscribes: c.subscribes}
	next, err := r.next(c.changed, len(c.m.SubscribedTopicNames) == 0 && len(c.regexTopics()) == 0)
	if err != nil {
		return err
	}
	old := &c.m.memberPartitions
	if old.MemberEpoch == next.MemberEpoch && old.PreviousMemberEpoch == next.PreviousMemberEpoch && old.State == next.State &&
		equalOwned(old.AssignedPartitions, next.AssignedPartitions) && equalOwned(old.PartitionsPendingRevocation, next.PartitionsPendingRevocation) {
		return nil
	}
	m := *c.m
	m.memberPartitions = next
	c.m = &m
	c.add(&schema.ConsumerGroupCurrentMemberAssignmentKey{GroupID: c.g.id, MemberID: m.id}, partitionsRecord(&m))
	// Classic members use other timers: one for JoinGroup and one for SyncGroup.
	if !m.usesClassic() {
		if m.State == memberRevoking {
			c.s.watchRebalance(c.now, c.g.id, &m)
		} else {
			c.s.timers.Cancel(timer{consumerRebalance, c.g.id, m.id})
		}
	}
	return nil
}

// regexTopics returns the known topics matching the member's regular expression.
func (c *consumerChange) regexTopics() []string {
	if r := c.g.resolved[c.m.regex()]; r != nil {
		return r.Topics
	}
	return nil
}

// subscribes reports whether the member subscribes to a topic.
func (c *consumerChange) subscribes(id kafka.TopicID) bool {
	t := c.s.image.TopicByID(id)
	if t == nil {
		return false
	}
	if _, ok := slices.BinarySearch(c.m.SubscribedTopicNames, t.Name); ok {
		return true
	}
	_, ok := slices.BinarySearch(c.regexTopics(), t.Name)
	return ok
}

// reconciler computes a member's next set of partitions.
type reconciler struct {
	g          *consumerGroup
	m          *consumerMember
	target     assignor.Assignment
	epoch      int32 // the epoch of target
	owned      []reportedTopic
	subscribes func(kafka.TopicID) bool
}

// next returns the member's next state. changed is set if the member's subscription has changed,
// and nothing if it is empty.
func (r *reconciler) next(changed, nothing bool) (memberPartitions, error) {
	m := r.m
	switch m.State {
	case memberStable:
		if m.MemberEpoch != r.epoch {
			return r.advance(m.MemberEpoch), nil
		}
	case memberRevoking:
		if !r.owns(m.PartitionsPendingRevocation) {
			return r.advance(m.MemberEpoch), nil
		}
	case memberWaiting:
		return r.advance(m.MemberEpoch), nil
	default:
		// This state was written by a newer version, so the member must start over.
		if r.owned == nil || len(r.owned) > 0 {
			return memberPartitions{}, kerr.FencedMemberEpoch.With("The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.")
		}
		return r.advance(r.epoch), nil
	}
	if changed {
		return r.shrink(nothing), nil
	}
	return m.memberPartitions, nil
}

// owns reports whether the member may still own any of the given partitions.
func (r *reconciler) owns(any []ownedTopic) bool {
	if r.owned == nil {
		return true
	}
	for i := range r.owned {
		t := ownedOf(any, r.owned[i].TopicID)
		if t == nil {
			continue
		}
		for _, p := range r.owned[i].Partitions {
			if _, ok := slices.BinarySearch(t.Partitions, p); ok {
				return true
			}
		}
	}
	return false
}

// shrink revokes the partitions of topics to which the member no longer subscribes. The member's
// epoch remains the same.
func (r *reconciler) shrink(nothing bool) memberPartitions {
	next := r.m.memberPartitions
	var keep, revoke []ownedTopic
	for _, t := range next.AssignedPartitions {
		if r.subscribes(t.TopicID) {
			keep = append(keep, t)
		} else {
			revoke = append(revoke, t)
		}
	}
	if len(revoke) == 0 && (!nothing || len(next.PartitionsPendingRevocation) > 0) {
		return next
	}
	next.PreviousMemberEpoch, next.AssignedPartitions = next.MemberEpoch, keep
	revoke = mergeOwned(next.PartitionsPendingRevocation, revoke)
	if len(revoke) > 0 && r.owns(revoke) {
		next.State, next.PartitionsPendingRevocation = memberRevoking, revoke
	}
	return next
}

// advance moves the member towards its target. The member keeps partitions that are also in the
// target. If it still owns others, it revokes them first and remains in the given epoch. Otherwise
// it adopts the target's epoch and receives all target partitions that no other member owns.
func (r *reconciler) advance(epoch int32) memberPartitions {
	m := r.m
	next := memberPartitions{MemberEpoch: r.epoch, PreviousMemberEpoch: m.MemberEpoch, UnknownTags: m.memberPartitions.UnknownTags}
	var keep, revoke, get []ownedTopic
	for i := range m.AssignedPartitions {
		t := &m.AssignedPartitions[i]
		var want []int32
		if r.subscribes(t.TopicID) {
			want = r.target.Of(t.TopicID)
		}
		for n, p := range t.Partitions {
			if _, ok := slices.BinarySearch(want, p); ok {
				keep = appendOwned(keep, t.TopicID, p, t.AssignmentEpochs[n])
			} else {
				revoke = appendOwned(revoke, t.TopicID, p, t.AssignmentEpochs[n])
			}
		}
	}
	if len(revoke) > 0 && r.owns(revoke) {
		next.MemberEpoch, next.State, next.AssignedPartitions, next.PartitionsPendingRevocation = epoch, memberRevoking, keep, revoke
		return next
	}
	for _, t := range r.target {
		if !r.subscribes(t.ID) {
			continue
		}
		for _, p := range t.Partitions {
			if _, has := epochOf(keep, t.ID, p); has {
				continue
			}
			// A partition that the member itself is revoking is available to it.
			if _, own := epochOf(m.PartitionsPendingRevocation, t.ID, p); r.g.owned(t.ID, p) && !own {
				next.State = memberWaiting
				continue
			}
			get = appendOwned(get, t.ID, p, r.epoch)
		}
	}
	next.AssignedPartitions = mergeOwned(keep, get)
	return next
}
