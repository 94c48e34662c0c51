package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
)

// shareState lists the partitions for which the share coordinators store a group's progress.
//
// That progress is in another log, so creating or deleting it takes three steps:
//
//  1. An operation marks the partitions as initializing or deleting, and returns a request.
//  2. Once the operation has succeeded, its caller sends the request to the share coordinators.
//  3. The caller passes their response to the shard, which removes the mark.
//
// If the broker fails in between, the mark remains, and the next attempt repeats the request.
// Members only get partitions that are initialized.
type shareState map[kafka.TopicID]shareTopic

// shareTopic is a topic in a shareState. Its lists are ascending and immutable.
type shareTopic struct {
	name                      string
	initializing, initialized []int32
	deleting                  bool
}

// busy reports whether a request to the share coordinators may be under way.
func (t shareTopic) busy() bool { return len(t.initializing) > 0 || t.deleting }

// readShareState converts a record, which is nil for a tombstone.
func readShareState(v *schema.ShareGroupStatePartitionMetadataValue) shareState {
	if v == nil {
		return nil
	}
	state := shareState{}
	for _, x := range v.DeletingTopics {
		state[x.TopicID] = shareTopic{name: x.TopicName, deleting: true}
	}
	for _, x := range v.InitializingTopics {
		state[x.TopicID] = shareTopic{name: x.TopicName, initializing: union(x.Partitions), deleting: state[x.TopicID].deleting}
	}
	for _, x := range v.InitializedTopics {
		t := state[x.TopicID]
		t.name, t.initialized = x.TopicName, union(x.Partitions)
		state[x.TopicID] = t
	}
	return state
}

func (state shareState) topicIDs() []kafka.TopicID {
	return slices.SortedFunc(maps.Keys(state), kafka.TopicID.Compare)
}

// stateRecords returns the record that replaces some topics of the group's shareState, or nothing
// if there are none. The zero shareTopic removes a topic.
func (g *shareGroup) stateRecords(changed shareState) []coordinator.Record {
	if len(changed) == 0 {
		return nil
	}
	state := shareState{}
	maps.Copy(state, g.stored)
	maps.Copy(state, changed)
	type partitions = schema.ShareGroupStatePartitionMetadataValueTopicPartitionsInfo
	v := new(schema.ShareGroupStatePartitionMetadataValue)
	for _, id := range state.topicIDs() {
		t := state[id]
		if len(t.initializing) > 0 {
			v.InitializingTopics = append(v.InitializingTopics, partitions{TopicID: id, TopicName: t.name, Partitions: t.initializing})
		}
		if len(t.initialized) > 0 {
			v.InitializedTopics = append(v.InitializedTopics, partitions{TopicID: id, TopicName: t.name, Partitions: t.initialized})
		}
		if t.deleting {
			v.DeletingTopics = append(v.DeletingTopics, schema.ShareGroupStatePartitionMetadataValueTopicInfo{TopicID: id, TopicName: t.name})
		}
	}
	return []coordinator.Record{{Key: &schema.ShareGroupStatePartitionMetadataKey{GroupID: g.id}, Value: v}}
}

// initializeNew starts to initialize the subscribed partitions that have no state. It returns nil
// if there are none.
func (c *shareChange) initializeNew() *kmsg.InitializeShareGroupStateRequest {
	req := &kmsg.InitializeShareGroupStateRequest{GroupID: c.g.id}
	for _, name := range sortedKeys(c.topics) {
		t := c.s.image.Topic(name)
		if t == nil {
			continue
		}
		stored := c.g.stored[t.ID]
		if len(stored.initialized) >= t.Len() || (stored.busy() && c.s.timers.Has(initializationTimer(c.g.id, t.ID))) {
			continue
		}
		// In a new topic, share.auto.offset.reset decides where the group starts. A partition added
		// later is read from its beginning, because the group would otherwise miss records.
		start := kafka.NoOffset
		if len(stored.initialized) > 0 {
			start = 0
		}
		x := kmsg.InitializeShareGroupStateRequestTopic{TopicID: t.ID}
		for p := range int32(t.Len()) {
			if !sortedHas(stored.initialized, p) {
				x.Partitions = append(x.Partitions, kmsg.InitializeShareGroupStateRequestTopicPartition{Partition: p, StateEpoch: c.epoch, StartOffset: start})
			}
		}
		req.Topics = append(req.Topics, x)
	}
	if len(req.Topics) == 0 {
		return nil
	}
	c.records = append(c.records, c.s.markInitializing(c.now, c.g, req)...)
	return req
}

// markInitializing returns the record that must precede a request. Its topics must exist.
func (s *Shard) markInitializing(now time.Time, g *shareGroup, req *kmsg.InitializeShareGroupStateRequest) []coordinator.Record {
	changed := shareState{}
	for _, x := range req.Topics {
		var partitions []int32
		for _, p := range x.Partitions {
			partitions = append(partitions, p.Partition)
		}
		t := g.stored[x.TopicID]
		changed[x.TopicID] = shareTopic{name: s.image.TopicByID(x.TopicID).Name, initializing: union(t.initializing, partitions), initialized: t.initialized}
		s.awaitInitialization(now, g.id, x.TopicID)
	}
	return g.stateRecords(changed)
}

func initializationTimer(group string, id kafka.TopicID) timer {
	return timer{shareInitialization, group, id.String()}
}

// awaitInitialization keeps heartbeats from initializing a busy topic for a while.
func (s *Shard) awaitInitialization(now time.Time, group string, id kafka.TopicID) {
	s.timers.Set(initializationTimer(group, id), now.Add(s.opts.Config().GroupShareInitializeRetryInterval()),
		func(time.Time) coordinator.Result { return coordinator.Result{} })
}

// ShareStateInitialized records the share coordinators' response. If a partition has failed, the
// next heartbeat tries its whole topic again. If a client has chosen the offsets, the heartbeat
// only tries the failed partitions, so that the others keep theirs. The reply has no response.
func (s *Shard) ShareStateInitialized(call coordinator.Call, group string, resp *kmsg.InitializeShareGroupStateResponse, chosen bool) coordinator.Result {
	g, err := s.shareGroup(group)
	if err != nil {
		return coordinator.Refuse(call, err)
	}
	changed := shareState{}
	for _, x := range resp.Topics {
		t := g.stored[x.TopicID]
		var done []int32
		var code int16
		for _, p := range x.Partitions {
			code = cmp.Or(code, p.ErrorCode)
			if p.ErrorCode == 0 && sortedHas(t.initializing, p.Partition) { // not deleted in the meantime
				done = append(done, p.Partition)
			}
		}
		if code != 0 {
			// The mark remains, because some partitions may have state that a deletion must find.
			s.opts.Note("could not initialize a topic for the share group", "group", group, "topic", t.name, "error", kerr.ForCode(code))
			s.timers.Cancel(initializationTimer(group, x.TopicID))
		}
		if len(done) > 0 && (code == 0 || chosen) {
			t.initializing, t.initialized = without(t.initializing, union(done)), union(t.initialized, done)
			changed[x.TopicID] = t
		}
	}
	out := coordinator.Answer(call, nil)
	out.Records = g.stateRecords(changed)
	return out
}

// forgetSharedTopics returns the records that remove deleted topics from all share groups. The
// share coordinators delete their state on their own.
func (s *Shard) forgetSharedTopics(old *metadata.Image, changes *metadata.Changes) []coordinator.Record {
	deleted, keptChanged := map[kafka.TopicID]bool{}, undelete.Changed(changes)
	for t := range changes.Topics() {
		if t.Deleted {
			deleted[t.ID] = true
		}
	}
	if len(deleted) == 0 && !keptChanged {
		return nil
	}
	return recordsByGroup(s.groups, func(_ string, of group) []coordinator.Record {
		g, ok := of.(*shareGroup)
		if !ok {
			return nil
		}
		changed := shareState{}
		for id := range g.stored { // any order: stateRecords sorts them
			if s.image.TopicByID(id) == nil && !undelete.Has(s.image, id) && (deleted[id] || undelete.Has(old, id)) {
				changed[id] = shareTopic{}
			}
		}
		return g.stateRecords(changed)
	})
}

// union returns the partitions of all lists, ascending and without duplicates.
func union(lists ...[]int32) []int32 {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// without returns the partitions of a that aren't in the ascending list b.
func without(a, b []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(a), func(p int32) bool { return sortedHas(b, p) })
}

func sortedHas[T cmp.Ordered](list []T, x T) bool {
	_, ok := slices.BinarySearch(list, x)
	return ok
}
