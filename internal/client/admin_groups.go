package client

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// This file contains the AdminClient calls sent to group coordinators.

// GroupDescription describes a consumer group using either protocol.
type GroupDescription struct {
	ID          string
	State       string
	Assignor    string
	Members     []GroupMember
	Epoch       *int32 // nil for a classic group
	TargetEpoch *int32
}

// GroupMember is a member of a group.
type GroupMember struct {
	ID, InstanceID, ClientID, Host string
	Rack                           *string // nil for a classic group
	Epoch                          *int32  // nil for a classic group
	Upgraded                       *bool   // whether a consumer group's member uses the new protocol
	Assigned, Target               []kafka.TopicPartition
}

// CommittedOffset is a group's committed offset for one partition.
type CommittedOffset struct {
	Offset int64
	Epoch  int32 // -1 if the consumer didn't provide one
}

// ListGroups requests the groups of all brokers. Empty filters select everything.
func (a *Admin) ListGroups(types, states []string) ([]kmsg.ListGroupsResponseGroup, error) {
	ids, err := a.brokers("findAllBrokers")
	if err != nil {
		return nil, &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Failed to find brokers to send ListGroups", Inner: nil}
	}
	responses, err := a.Brokers("listGroups", ids, func(int32) kmsg.Request {
		req := kmsg.NewPtrListGroupsRequest()
		req.TypesFilter, req.StatesFilter = types, states
		return req
	}, func(r kmsg.Response) int16 { return r.(*kmsg.ListGroupsResponse).ErrorCode })
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	var groups []kmsg.ListGroupsResponseGroup
	for _, r := range responses {
		resp := r.(*kmsg.ListGroupsResponse)
		if err := CodeError(resp.ErrorCode, nil); err != nil {
			return nil, err
		}
		for _, g := range resp.Groups {
			if !seen[g.Group] {
				seen[g.Group] = true
				groups = append(groups, g)
			}
		}
	}
	return groups, nil
}

// DescribeConsumerGroups describes groups. It first assumes that they use the consumer protocol,
// and falls back to the request for classic groups.
func (a *Admin) DescribeConsumerGroups(ids ...string) map[string]Answer[*GroupDescription] {
	all := CoordinatorCall[*GroupDescription]{
		Name:    "describeConsumerGroups",
		Request: func(ids []string) kmsg.Request { return &kmsg.ConsumerGroupDescribeRequest{Groups: ids} },
		Read: func(_ []string, resp kmsg.Response, answer func(string, *GroupDescription, error)) {
			for _, g := range resp.(*kmsg.ConsumerGroupDescribeResponse).Groups {
				answer(g.Group, modernGroup(&g), ErrorOf(CodeError(g.ErrorCode, g.ErrorMessage)))
			}
		},
	}.Ask(a, ids...)
	var classic []string
	for id, g := range all {
		if JavaCode(g.Err) == kerr.GroupIDNotFound.Code || IsException(g.Err, UnsupportedVersionException) {
			classic = append(classic, id)
		}
	}
	maps.Copy(all, a.DescribeClassicGroups(classic...))
	return all
}

func modernGroup(g *kmsg.ConsumerGroupDescribeResponseGroup) *GroupDescription {
	d := &GroupDescription{ID: g.Group, State: g.State, Assignor: g.AssignorName, Epoch: &g.Epoch, TargetEpoch: &g.AssignmentEpoch}
	for i := range g.Members {
		m := &g.Members[i]
		x := GroupMember{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, Rack: m.RackID, Epoch: &m.MemberEpoch}
		if m.InstanceID != nil {
			x.InstanceID = *m.InstanceID
		}
		if m.MemberType >= 0 {
			upgraded := m.MemberType == 1
			x.Upgraded = &upgraded
		}
		for _, t := range m.Assignment.TopicPartitions {
			for _, p := range t.Partitions {
				x.Assigned = append(x.Assigned, kafka.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
		for _, t := range m.TargetAssignment.TopicPartitions {
			for _, p := range t.Partitions {
				x.Target = append(x.Target, kafka.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
		d.Members = append(d.Members, x)
	}
	return d
}

// DescribeClassicGroups is DescribeConsumerGroups for groups that are known to be classic.
func (a *Admin) DescribeClassicGroups(ids ...string) map[string]Answer[*GroupDescription] {
	return CoordinatorCall[*GroupDescription]{
		Name:    "describeConsumerGroups",
		Request: func(ids []string) kmsg.Request { return &kmsg.DescribeGroupsRequest{Groups: ids} },
		Read: func(_ []string, resp kmsg.Response, answer func(string, *GroupDescription, error)) {
			for _, g := range resp.(*kmsg.DescribeGroupsResponse).Groups {
				d, err := classicGroup(&g)
				answer(g.Group, d, err)
			}
		},
	}.Ask(a, ids...)
}

func classicGroup(g *kmsg.DescribeGroupsResponseGroup) (*GroupDescription, error) {
	if err := CodeError(g.ErrorCode, g.ErrorMessage); err != nil {
		return nil, err
	}
	if g.ProtocolType != "" && g.ProtocolType != "consumer" {
		return nil, IllegalArgument(fmt.Sprintf("GroupId %s is not a consumer group (%s).", g.Group, g.ProtocolType))
	}
	d := &GroupDescription{ID: g.Group, State: g.State, Assignor: g.Protocol}
	for i := range g.Members {
		m := &g.Members[i]
		x := GroupMember{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost}
		if m.InstanceID != nil {
			x.InstanceID = *m.InstanceID
		}
		var got kmsg.ConsumerMemberAssignment
		if len(m.MemberAssignment) > 0 {
			if err := got.ReadFrom(m.MemberAssignment); err != nil {
				return nil, fmt.Errorf("parse assignment of member %s: %w", m.MemberID, err)
			}
		}
		for _, t := range got.Topics {
			for _, p := range t.Partitions {
				x.Assigned = append(x.Assigned, kafka.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
		d.Members = append(d.Members, x)
	}
	return d, nil
}

// Committed has a group's committed offsets.
type Committed = map[kafka.TopicPartition]CommittedOffset

// GroupOffsets returns all committed offsets of a group. If stable is set, it waits until no
// pending transaction can change them.
func (a *Admin) GroupOffsets(id string, stable bool) (Committed, error) {
	answer := a.OffsetsOfGroups(stable, id)[id]
	return answer.Value, answer.Err
}

// OffsetsOfGroups is GroupOffsets for many groups.
func (a *Admin) OffsetsOfGroups(stable bool, ids ...string) map[string]Answer[Committed] {
	return CoordinatorCall[Committed]{
		Name: "listConsumerGroupOffsets",
		Request: func(ids []string) kmsg.Request {
			req := LookUpCommits(ids...)
			req.Group, req.RequireStable = ids[0], stable
			return AtMost{req, 9}
		},
		Read: func(ids []string, r kmsg.Response, answer func(string, Committed, error)) {
			for _, g := range offsetFetchGroups(r.(*kmsg.OffsetFetchResponse), ids[0]) {
				committed, err := committedOffsets(&g)
				answer(g.Group, committed, err)
			}
		},
	}.Ask(a, ids...)
}

// offsetFetchGroups returns the groups of a response. Before version 8, it is only about the first.
func offsetFetchGroups(resp *kmsg.OffsetFetchResponse, first string) []kmsg.OffsetFetchResponseGroup {
	if resp.Version >= 8 {
		return resp.Groups
	}
	g := kmsg.OffsetFetchResponseGroup{Group: first, ErrorCode: resp.ErrorCode}
	for _, t := range resp.Topics {
		topic := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition(p))
		}
		g.Topics = append(g.Topics, topic)
	}
	return []kmsg.OffsetFetchResponseGroup{g}
}

func committedOffsets(g *kmsg.OffsetFetchResponseGroup) (Committed, error) {
	if err := CodeError(g.ErrorCode, nil); err != nil {
		return nil, err
	}
	out := Committed{}
	var unreadable error
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == kerr.UnstableOffsetCommit.Code {
				return nil, CodeError(kerr.CoordinatorLoadInProgress.Code, nil) // so that the request is sent again
			}
			unreadable = cmp.Or(unreadable, OffsetError(p.ErrorCode, nil))
			if p.ErrorCode == 0 && p.Offset >= 0 {
				out[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = CommittedOffset{p.Offset, p.LeaderEpoch}
			}
		}
	}
	return out, unreadable
}

// OffsetError returns the error of a partition whose committed offset is unknown. To leave it out,
// as the AdminClient does, would look as if it had none. A topic that is gone or that the user may
// not see is no error.
func OffsetError(code int16, text *string) error {
	switch code {
	case 0, kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code, kerr.TopicAuthorizationFailed.Code:
		return nil
	}
	return CodeError(code, text)
}

// CheckCoordinators returns an error if a partition of a coordinators' topic has no leader. Lists
// of groups or transactions then lack its entries, although every running broker has answered. It
// can't find that out for a user who may not describe the topic.
func (a *Admin) CheckCoordinators(topic string) error {
	topics, err := a.TopicsOf("describeTopics", []kafka.TopicPartition{{Topic: topic}})
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.Leader < 0 {
				return CodeError(kerr.CoordinatorNotAvailable.Code, new(fmt.Sprintf("%s-%d has no leader, so its entries are unknown. Start its brokers first.", topic, p.Partition)))
			}
		}
	}
	return err
}

// AlterGroupOffsets commits offsets for a group without members.
func (a *Admin) AlterGroupOffsets(id string, offsets map[kafka.TopicPartition]int64) error {
	return a.AlterOffsetsOfGroups(map[string]map[kafka.TopicPartition]int64{id: offsets})[id].Err
}

// AlterOffsetsOfGroups is AlterGroupOffsets for many groups. It doesn't wait for one commit before
// it sends the next.
func (a *Admin) AlterOffsetsOfGroups(offsets map[string]map[kafka.TopicPartition]int64) map[string]Answer[struct{}] {
	return CoordinatorCall[struct{}]{
		Name: "alterConsumerGroupOffsets", OneKey: true,
		// The AdminClient uses the latest version that identifies topics by name.
		Request: func(ids []string) kmsg.Request { return AtMost{commitRequest(ids[0], offsets[ids[0]]), 9} },
		Read: func(ids []string, resp kmsg.Response, answer func(string, struct{}, error)) {
			var first int16
			for _, t := range resp.(*kmsg.OffsetCommitResponse).Topics {
				for _, p := range t.Partitions {
					first = cmp.Or(first, p.ErrorCode)
				}
			}
			answer(ids[0], struct{}{}, ErrorOf(CodeError(first, nil)))
		},
	}.Ask(a, slices.Collect(maps.Keys(offsets))...)
}

func commitRequest(id string, offsets map[kafka.TopicPartition]int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = id, -1
	ByTopic(SortedPartitions(offsets), func(topic string, partitions []int32) {
		t := kmsg.NewOffsetCommitRequestTopic()
		t.Topic = topic
		for _, id := range partitions {
			p := kmsg.NewOffsetCommitRequestTopicPartition()
			p.Partition, p.Offset, p.LeaderEpoch, p.Metadata = id, offsets[kafka.TopicPartition{Topic: topic, Partition: id}], -1, kmsg.StringPtr("")
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	})
	return req
}

// AtMost is a request sent with at most the given version.
type AtMost struct {
	kmsg.Request
	Version int16
}

// MaxVersion returns the highest version that the client may use.
func (r AtMost) MaxVersion() int16 { return r.Version }

// DeleteGroupOffsets deletes a group's committed offsets and returns an error for the whole
// request, and one for each partition that failed.
func (a *Admin) DeleteGroupOffsets(id string, keys []kafka.TopicPartition) (map[kafka.TopicPartition]*JavaError, error) {
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = id
	ByTopic(keys, func(topic string, partitions []int32) {
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic = topic
		for _, id := range partitions {
			p := kmsg.NewOffsetDeleteRequestTopicPartition()
			p.Partition = id
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	})
	r, _, err := a.GroupCoordinator("deleteConsumerGroupOffsets", id, req, func(r kmsg.Response) int16 { return r.(*kmsg.OffsetDeleteResponse).ErrorCode })
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.OffsetDeleteResponse)
	if err := CodeError(resp.ErrorCode, nil); err != nil {
		return nil, err
	}
	failed := map[kafka.TopicPartition]*JavaError{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := CodeError(p.ErrorCode, nil); err != nil {
				failed[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = err
			}
		}
	}
	return failed, nil
}

// RemoveGroupMembers removes members from a consumer group, and returns the first error.
func (a *Admin) RemoveGroupMembers(id string, members []GroupMember) error {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group = id
	for _, m := range members {
		x := kmsg.LeaveGroupRequestMember{MemberID: m.ID, Reason: kmsg.StringPtr("member was removed by an admin")}
		if m.InstanceID != "" {
			x.MemberID, x.InstanceID = "", &m.InstanceID
		}
		req.Members = append(req.Members, x)
	}
	r, _, err := a.GroupCoordinator("leaveGroup", id, req, func(r kmsg.Response) int16 { return r.(*kmsg.LeaveGroupResponse).ErrorCode })
	if err != nil {
		return err
	}
	resp := r.(*kmsg.LeaveGroupResponse)
	code := resp.ErrorCode
	for _, m := range resp.Members {
		code = cmp.Or(code, m.ErrorCode)
	}
	return ErrorOf(CodeError(code, nil))
}

// SetGroupConfig sets one key of a group's configuration.
func (a *Admin) SetGroupConfig(id, key, value string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: id,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
	}}
	r, err := a.Controller("incrementalAlterConfigs", req)
	if err != nil {
		return err
	}
	for _, res := range r.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		if err := CodeError(res.ErrorCode, res.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}

// DeleteGroups deletes groups.
func (a *Admin) DeleteGroups(ids ...string) map[string]Answer[struct{}] {
	return CoordinatorCall[struct{}]{
		Name:    "deleteConsumerGroups",
		Request: func(ids []string) kmsg.Request { return &kmsg.DeleteGroupsRequest{Groups: ids} },
		Read: func(_ []string, resp kmsg.Response, answer func(string, struct{}, error)) {
			for _, g := range resp.(*kmsg.DeleteGroupsResponse).Groups {
				answer(g.Group, struct{}{}, ErrorOf(CodeError(g.ErrorCode, nil)))
			}
		},
	}.Ask(a, ids...)
}
