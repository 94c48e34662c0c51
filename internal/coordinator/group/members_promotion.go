package group

// The promotion of a standby takes back records and committed offsets. A running member still has
// its position, the records that it has fetched, and what it has computed from them. If it went on,
// its next commit would skip input whose output is gone.
//
// So a promotion removes all members. Their commits fail, they lose their partitions, and they
// start again from the committed offsets. Members of share groups stay, because they have no
// position.

import (
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

// rebalances has the leader epoch in which each group last changed its generation or epoch.
// Removing the members is such a change, so a later load doesn't remove their successors.
type rebalances map[string]kafka.LeaderEpoch

func (all rebalances) replay(r *coordinator.Record, in kafka.LeaderEpoch) {
	var group string
	switch k := r.Key.(type) {
	case *schema.GroupMetadataKey:
		group = k.Group
	case *schema.ConsumerGroupMetadataKey:
		group = k.GroupID
	case *schema.StreamsGroupMetadataKey:
		group = k.GroupID
	default:
		return
	}
	if r.Value == nil {
		delete(all, group)
	} else {
		all[group] = in
	}
}

// removeInheritedMembers returns the records that empty the groups from before the last promotion.
// They may be split into batches, because each group's new epoch follows its members' tombstones.
func (s *Shard) removeInheritedMembers(now time.Time) (out []coordinator.Record) {
	promoted := pair.Of(s.image).Promotion.FirstLeaderEpoch
	if promoted == 0 {
		return nil
	}
	for _, id := range sortedKeys(s.rebalances) {
		g := s.groups[id]
		if g == nil || g.empty() || s.rebalances[id] >= promoted {
			continue
		}
		s.opts.Note("removing the group's members, because the cluster was promoted", "group", id)
		g.cancelTimers(s)
		out = append(out, s.removeAllMembers(now, g)...)
	}
	return out
}

func (s *Shard) removeAllMembers(now time.Time, of group) []coordinator.Record {
	switch g := of.(type) {
	case *classicGroup:
		empty := newClassicGroup(g.id, now.UnixMilli())
		empty.protocolOf, empty.generation = g.protocolOf, g.generation+1
		return []coordinator.Record{empty.record(nil)}
	case *consumerGroup:
		var all []*consumerMember
		for _, id := range g.memberIDs() {
			all = append(all, g.members[id])
		}
		return s.removeConsumers(now, g, all).Records
	case *streamsGroup:
		return g.without(sortedKeys(g.members)...)
	}
	return nil
}
