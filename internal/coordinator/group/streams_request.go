package group

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/streams"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// StreamsHeartbeat is a StreamsGroupHeartbeat request that has been checked.
type StreamsHeartbeat struct {
	*kmsg.StreamsGroupHeartbeatRequest
	from     Client
	topology *streams.Topology // nil unless the member joins
}

// CheckStreamsGroupHeartbeat rejects requests that are invalid regardless of the group's state.
func CheckStreamsGroupHeartbeat(from Client, req *kmsg.StreamsGroupHeartbeatRequest) (h *StreamsHeartbeat, err error) {
	if err := cmp.Or(checkStreamsFields(req), sortTaskOffsets(req.TaskOffsets), sortTaskOffsets(req.TaskEndOffsets)); err != nil {
		return nil, err
	}
	h = &StreamsHeartbeat{StreamsGroupHeartbeatRequest: req, from: from}
	if req.Topology != nil {
		h.topology, err = streams.NewTopology(req.Topology)
	}
	return h, err
}

func checkStreamsFields(req *kmsg.StreamsGroupHeartbeatRequest) error {
	refuse, joins := kerr.InvalidRequest.With, req.MemberEpoch == epochJoins
	none := func(tasks []kmsg.TaskIDs) bool { return tasks != nil && len(tasks) == 0 }
	hasRegex := func(s kmsg.StreamsGroupHeartbeatRequestTopologySubtopology) bool { return len(s.SourceTopicRegex) > 0 }
	switch {
	case req.Topology != nil && slices.ContainsFunc(req.Topology.Subtopologies, hasRegex):
		return refuse("Regular expressions for source topics are not supported yet.")
	case blank(&req.MemberID):
		return refuse("MemberId can't be empty.")
	case blank(&req.Group):
		return refuse("GroupId can't be empty.")
	case blank(req.InstanceID):
		return refuse("InstanceId can't be empty.")
	case blank(req.RackID):
		return refuse("RackId can't be empty.")
	case joins && req.RebalanceTimeoutMillis == -1:
		return refuse("RebalanceTimeoutMs must be provided in first request.")
	case joins && !none(req.ActiveTasks):
		return refuse("ActiveTasks must be empty when (re-)joining.")
	case joins && !none(req.StandbyTasks):
		return refuse("StandbyTasks must be empty when (re-)joining.")
	case joins && !none(req.WarmupTasks):
		return refuse("WarmupTasks must be empty when (re-)joining.")
	case joins && req.Topology == nil:
		return refuse("Topology must be non-null when (re-)joining.")
	case req.MemberEpoch == epochLeavesForNow && req.InstanceID == nil:
		return refuse("InstanceId can't be null.")
	case req.MemberEpoch < epochLeavesForNow:
		return refuse("MemberEpoch is %d, but must be greater than or equal to -2.", req.MemberEpoch)
	case (req.ActiveTasks == nil) != (req.StandbyTasks == nil) || (req.ActiveTasks == nil) != (req.WarmupTasks == nil):
		return refuse("If one task-type is non-null, all must be non-null.")
	case !joins && req.Topology != nil:
		return refuse("Topology can only be provided when (re-)joining.")
	case reportedTasks(req) > streams.MaxTasks:
		return refuse("The member reports more than %d tasks.", streams.MaxTasks)
	}
	return nil
}

func reportedTasks(req *kmsg.StreamsGroupHeartbeatRequest) (n int) {
	for _, x := range slices.Concat(req.ActiveTasks, req.StandbyTasks, req.WarmupTasks) {
		n += len(x.Partitions)
	}
	return n
}

// sortTaskOffsets sorts offsets by task and rejects duplicates.
func sortTaskOffsets(list []kmsg.TaskOffset) error {
	compare := func(a, b kmsg.TaskOffset) int {
		return cmp.Or(cmp.Compare(a.SubtopologyID, b.SubtopologyID), cmp.Compare(a.Partition, b.Partition))
	}
	slices.SortFunc(list, compare)
	for i := 1; i < len(list); i++ {
		if compare(list[i-1], list[i]) == 0 {
			return kerr.InvalidRequest.With("Task offsets contain a duplicate entry for subtopology %s and partition %d.", list[i].SubtopologyID, list[i].Partition)
		}
	}
	return nil
}

// reported returns the tasks that the member says it has, or nil if it doesn't say.
func (h *StreamsHeartbeat) reported() streams.Tasks {
	return streams.Reported(h.ActiveTasks, h.StandbyTasks, h.WarmupTasks)
}

// update returns a member's metadata with the fields that the heartbeat contains.
func (h *StreamsHeartbeat) update(v streamsMetadata) streamsMetadata {
	v.ClientID, v.ClientHost = h.from.ID, h.from.Host
	override(&v.InstanceID, h.InstanceID)
	override(&v.RackID, h.RackID)
	if h.RebalanceTimeoutMillis != -1 {
		v.RebalanceTimeoutMs = h.RebalanceTimeoutMillis
	}
	if h.ProcessID != nil {
		v.ProcessID = *h.ProcessID
	}
	if h.MemberEpoch == epochJoins {
		v.TopologyEpoch, v.UserEndpoint = h.Topology.Epoch, nil
	}
	if e := h.UserEndpoint; e != nil {
		v.UserEndpoint = &schema.StreamsGroupMemberMetadataValueEndpoint{Host: e.Host, Port: e.Port}
	}
	if h.ClientTags != nil {
		var tags []clientTag
		for _, t := range h.ClientTags {
			tags = append(tags, clientTag{Key: t.Key, Value: t.Value})
		}
		v.ClientTags = sortedTags(tags)
	}
	return v
}
