package group

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// This file contains the shard's steps of the requests that read, set and delete a share group's
// progress. See shareState for the order of the steps. Replies have no response unless noted.

// SharedPartitions returns the initialized partitions of a share group.
func (s *Shard) SharedPartitions(group string) (out []kmsg.DescribeShareGroupOffsetsRequestGroupTopic) {
	read := reader{s: s}
	g, err := asShareGroup(group, read.group(group))
	if err != nil {
		return nil
	}
	for _, id := range g.stored.topicIDs() {
		if t, partitions := s.image.TopicByID(id), g.stored[id].initialized; t != nil && len(partitions) > 0 {
			out = append(out, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t.Name, Partitions: partitions})
		}
	}
	return out
}

// AlterShareGroupOffsets starts to set the start offsets of an empty share group, which it creates
// if necessary. Each topic must appear only once. The response lists all partitions of the request.
// ShareStateInitialized is the last step.
func (s *Shard) AlterShareGroupOffsets(now time.Time, call coordinator.Call, req *kmsg.AlterShareGroupOffsetsRequest) (coordinator.Result, *kmsg.InitializeShareGroupStateRequest) {
	g, err := s.emptyShareGroup(req.GroupID)
	if s.groups[req.GroupID] == nil {
		g = newShareGroup(req.GroupID)
	} else if err != nil {
		return coordinator.Refuse(call, err), nil
	}
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	next := &kmsg.InitializeShareGroupStateRequest{GroupID: g.id}
	for _, x := range req.Topics {
		t, answer := s.image.Topic(x.Topic), kmsg.AlterShareGroupOffsetsResponseTopic{Topic: x.Topic}
		if t != nil {
			answer.TopicID = t.ID
		}
		offsets := map[int32]kafka.Offset{}
		for _, p := range x.Partitions {
			var err error = kerr.UnknownTopicOrPartition
			if t != nil && t.Has(p.Partition) {
				offsets[p.Partition], err = p.StartOffset, nil
			}
			answer.Partitions = append(answer.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.Code(err), ErrorMessage: kerr.Message(err)})
		}
		resp.Topics = append(resp.Topics, answer)
		if len(offsets) == 0 {
			continue
		}
		set := kmsg.InitializeShareGroupStateRequestTopic{TopicID: t.ID}
		for _, p := range slices.Sorted(maps.Keys(offsets)) {
			set.Partitions = append(set.Partitions, kmsg.InitializeShareGroupStateRequestTopicPartition{Partition: p, StateEpoch: g.epoch, StartOffset: offsets[p]})
		}
		next.Topics = append(next.Topics, set)
	}
	out := coordinator.Answer(call, resp)
	out.Records = s.markInitializing(now, g, next)
	return out, next
}

func (s *Shard) emptyShareGroup(id string) (*shareGroup, error) {
	g, err := s.shareGroup(id)
	if err != nil {
		return nil, err
	}
	return g, g.checkDelete()
}

// DeleteShareGroupOffsets starts to delete an empty share group's progress in some topics. In the
// response, the topics that are being deleted have an id. ShareStateDeleted is the last step.
func (s *Shard) DeleteShareGroupOffsets(now time.Time, call coordinator.Call, group string, topics []string) (coordinator.Result, *kmsg.DeleteShareGroupStateRequest) {
	g, err := s.emptyShareGroup(group)
	if err != nil {
		return coordinator.Refuse(call, err), nil
	}
	if g.stored == nil {
		topics = nil // as in Kafka, a group that never had state lists no topics
	}
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	var ids []kafka.TopicID
	var refused []kmsg.DeleteShareGroupOffsetsResponseTopic
	for _, name := range distinct(topics) {
		err := kerr.UnknownTopicOrPartition
		if t := s.image.Topic(name); t != nil {
			if _, ok := g.stored[t.ID]; ok {
				ids = append(ids, t.ID)
				resp.Topics = append(resp.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: name, TopicID: t.ID})
				continue
			}
			err = err.With("There is no offset information to delete.")
		}
		refused = append(refused, kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: name, ErrorCode: err.Code, ErrorMessage: kerr.Message(err)})
	}
	resp.Topics = append(resp.Topics, refused...)
	out := coordinator.Answer(call, resp)
	next := s.markDeleting(now, g, ids, &out)
	return out, next
}

// ClearShareGroups starts to delete all progress of those groups that are empty share groups.
// DeleteGroups is the last step.
func (s *Shard) ClearShareGroups(now time.Time, call coordinator.Call, groups []string) (out coordinator.Result, next []*kmsg.DeleteShareGroupStateRequest) {
	out = coordinator.Answer(call, nil)
	out.Write = coordinator.Split{}
	for _, name := range groups {
		if g, err := s.emptyShareGroup(name); err == nil {
			if req := s.markDeleting(now, g, g.stored.topicIDs(), &out); len(req.Topics) > 0 {
				next = append(next, req)
			}
		}
	}
	return out, next
}

// markDeleting adds the record that marks topics to out, and returns the request to delete them.
func (s *Shard) markDeleting(now time.Time, g *shareGroup, ids []kafka.TopicID, out *coordinator.Result) *kmsg.DeleteShareGroupStateRequest {
	req, changed := &kmsg.DeleteShareGroupStateRequest{GroupID: g.id}, shareState{}
	for _, id := range ids {
		stored, t := g.stored[id], s.image.TopicByID(id)
		changed[id] = shareTopic{name: stored.name, deleting: true}
		if t == nil {
			continue
		}
		// If a new member's initialization overtook this request, the group would count the
		// partitions as initialized although their state is gone.
		s.awaitInitialization(now, g.id, id)
		x := kmsg.DeleteShareGroupStateRequestTopic{TopicID: id}
		for p := range int32(t.Len()) {
			// The mark of an earlier attempt doesn't say which partitions had state.
			if stored.deleting || sortedHas(stored.initialized, p) || sortedHas(stored.initializing, p) {
				x.Partitions = append(x.Partitions, kmsg.DeleteShareGroupStateRequestTopicPartition{Partition: p})
			}
		}
		req.Topics = append(req.Topics, x)
	}
	out.Records = append(out.Records, g.stateRecords(changed)...)
	return req
}

// ShareStateDeleted records that the share coordinators have deleted the state of some topics.
func (s *Shard) ShareStateDeleted(call coordinator.Call, group string, ids []kafka.TopicID) coordinator.Result {
	out := coordinator.Answer(call, nil)
	if g, err := s.shareGroup(group); err == nil {
		changed := shareState{}
		for _, id := range ids {
			if t := g.stored[id]; t.deleting {
				t.deleting = false
				changed[id] = t
			}
		}
		out.Records = g.stateRecords(changed)
	}
	return out
}

// checkCleared refuses to delete a share group that has been in use since ClearShareGroups. Its
// state would otherwise remain at the share coordinators forever.
func checkCleared(of group) error {
	if g, ok := of.(*shareGroup); ok {
		for _, id := range g.stored.topicIDs() {
			if !g.stored[id].deleting {
				return kerr.NonEmptyGroup
			}
		}
	}
	return nil
}
