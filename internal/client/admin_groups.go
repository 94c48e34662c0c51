package client

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// This file contains the AdminClient calls sent to group coordinators.

// Coordinator is a group's coordinator.
type Coordinator struct {
	ID   int32
	Host string
	Port int32
}

// GroupDescription describes a consumer group using either protocol.
type GroupDescription struct {
	ID          string
	Node        Coordinator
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

// coordinatorMoved reports whether an error code means that the coordinator must be looked up
// again.
func coordinatorMoved(code int16) bool {
	return code == kerr.CoordinatorLoadInProgress.Code || code == kerr.CoordinatorNotAvailable.Code || code == kerr.NotCoordinator.Code
}

// GroupCoordinator sends a request to a group's coordinator. codeOf returns the response's error
// code, which may indicate that the group has moved to another coordinator.
func (a *Admin) GroupCoordinator(call, group string, req kmsg.Request, codeOf func(kmsg.Response) int16) (kmsg.Response, Coordinator, error) {
	return a.CoordinatorOf(call, 0, group, req, codeOf)
}

// CoordinatorOf is like coordinator, but for any kind of key: 0 for a group, 1 for a transactional
// id.
func (a *Admin) CoordinatorOf(call string, kind int8, key string, req kmsg.Request, codeOf func(kmsg.Response) int16) (kmsg.Response, Coordinator, error) {
	var node Coordinator
	finder := &anyNode{a: a}
	resp, err := a.try(call, a.Timeout, func(ctx context.Context) (kmsg.Response, error) {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorType, find.CoordinatorKey, find.CoordinatorKeys = kind, key, []string{key}
		found, err := find.RequestWith(ctx, finder)
		if err != nil {
			return nil, err
		}
		finder.attempts = 0
		code, text := found.ErrorCode, found.ErrorMessage
		node = Coordinator{found.NodeID, found.Host, found.Port}
		if len(found.Coordinators) > 0 {
			c := found.Coordinators[0]
			code, text = c.ErrorCode, c.ErrorMessage
			node = Coordinator{c.NodeID, c.Host, c.Port}
		}
		if coordinatorMoved(code) {
			a.next++
			return nil, notReady{code}
		}
		if code != 0 {
			return nil, CodeError(code, text)
		}
		got, err := a.send(ctx, node.ID, req)
		if err != nil {
			return nil, err
		}
		if code := codeOf(got); coordinatorMoved(code) {
			return nil, notReady{code}
		}
		return got, nil
	})
	return resp, node, err
}

// ListGroups requests the groups of all brokers. Empty filters select everything.
func (a *Admin) ListGroups(types, states []string) ([]kmsg.ListGroupsResponseGroup, error) {
	ids, err := a.brokers("findAllBrokers")
	if err != nil {
		return nil, &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Failed to find brokers to send ListGroups", Inner: nil}
	}
	seen := map[string]bool{}
	var groups []kmsg.ListGroupsResponseGroup
	for _, id := range ids {
		var resp *kmsg.ListGroupsResponse
		_, err := a.try("listGroups", a.Timeout, func(ctx context.Context) (kmsg.Response, error) {
			b, err := a.node(ctx, id)
			if err != nil {
				return nil, err
			}
			req := kmsg.NewPtrListGroupsRequest()
			req.TypesFilter, req.StatesFilter = types, states
			got, err := b.Request(ctx, req)
			if err != nil {
				return nil, err
			}
			resp = got.(*kmsg.ListGroupsResponse)
			if coordinatorMoved(resp.ErrorCode) {
				return nil, notReady{resp.ErrorCode}
			}
			return got, nil
		})
		if err != nil {
			return nil, err
		}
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

// DescribeConsumerGroup describes a group. It first assumes that the group uses the consumer
// protocol, and falls back to the request for classic groups.
func (a *Admin) DescribeConsumerGroup(id string) (*GroupDescription, error) {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = []string{id}
	r, node, err := a.GroupCoordinator("describeConsumerGroups", id, req, func(r kmsg.Response) int16 {
		if g := r.(*kmsg.ConsumerGroupDescribeResponse).Groups; len(g) > 0 {
			return g[0].ErrorCode
		}
		return 0
	})
	if err != nil && !IsException(err, UnsupportedVersionException) {
		return nil, err
	}
	if err == nil {
		groups := r.(*kmsg.ConsumerGroupDescribeResponse).Groups
		if len(groups) == 0 {
			return nil, CodeError(kerr.UnknownServerError.Code, nil)
		}
		g := &groups[0]
		switch g.ErrorCode {
		case 0:
			return modernGroup(g, node), nil
		case kerr.GroupIDNotFound.Code, kerr.UnsupportedVersion.Code:
		default:
			return nil, CodeError(g.ErrorCode, g.ErrorMessage)
		}
	}
	return a.DescribeClassicGroup(id)
}

func modernGroup(g *kmsg.ConsumerGroupDescribeResponseGroup, node Coordinator) *GroupDescription {
	d := &GroupDescription{ID: g.Group, Node: node, State: g.State, Assignor: g.AssignorName, Epoch: &g.Epoch, TargetEpoch: &g.AssignmentEpoch}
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

// DescribeClassicGroup is DescribeConsumerGroup for a group that is known to be classic.
func (a *Admin) DescribeClassicGroup(id string) (*GroupDescription, error) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{id}
	r, node, err := a.GroupCoordinator("describeConsumerGroups", id, req, func(r kmsg.Response) int16 {
		if g := r.(*kmsg.DescribeGroupsResponse).Groups; len(g) > 0 {
			return g[0].ErrorCode
		}
		return 0
	})
	if err != nil {
		return nil, err
	}
	groups := r.(*kmsg.DescribeGroupsResponse).Groups
	if len(groups) == 0 {
		return nil, CodeError(kerr.UnknownServerError.Code, nil)
	}
	g := &groups[0]
	if err := CodeError(g.ErrorCode, g.ErrorMessage); err != nil {
		return nil, err
	}
	if g.ProtocolType != "" && g.ProtocolType != "consumer" {
		return nil, IllegalArgument(fmt.Sprintf("GroupId %s is not a consumer group (%s).", id, g.ProtocolType))
	}
	d := &GroupDescription{ID: g.Group, Node: node, State: g.State, Assignor: g.Protocol}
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

// GroupOffsets returns all committed offsets of a group. If stable is set, it waits until no
// pending transaction can change them.
func (a *Admin) GroupOffsets(id string, stable bool) (map[kafka.TopicPartition]CommittedOffset, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.Topics, req.RequireStable = id, nil, stable
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, g.Topics, g.MemberEpoch = id, nil, -1
	req.Groups = []kmsg.OffsetFetchRequestGroup{g}
	r, _, err := a.GroupCoordinator("listConsumerGroupOffsets", id, AtMost{req, 9}, func(r kmsg.Response) int16 {
		resp := r.(*kmsg.OffsetFetchResponse)
		if len(resp.Groups) == 0 {
			return resp.ErrorCode
		}
		for _, t := range resp.Groups[0].Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == kerr.UnstableOffsetCommit.Code {
					return kerr.CoordinatorLoadInProgress.Code // a retriable error so that the request is sent again
				}
			}
		}
		return resp.Groups[0].ErrorCode
	})
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.OffsetFetchResponse)
	out := map[kafka.TopicPartition]CommittedOffset{}
	var unreadable error
	add := func(topic string, partition int32, offset int64, epoch int32, code int16) {
		unreadable = cmp.Or(unreadable, OffsetError(code, nil))
		if code == 0 && offset >= 0 {
			out[kafka.TopicPartition{Topic: topic, Partition: partition}] = CommittedOffset{offset, epoch}
		}
	}
	if len(resp.Groups) > 0 {
		if err := CodeError(resp.Groups[0].ErrorCode, nil); err != nil {
			return nil, err
		}
		for _, t := range resp.Groups[0].Topics {
			for _, p := range t.Partitions {
				add(t.Topic, p.Partition, p.Offset, p.LeaderEpoch, p.ErrorCode)
			}
		}
		return out, unreadable
	}
	if err := CodeError(resp.ErrorCode, nil); err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			add(t.Topic, p.Partition, p.Offset, p.LeaderEpoch, p.ErrorCode)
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
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = id, -1
	keys := make([]kafka.TopicPartition, 0, len(offsets))
	for k := range offsets {
		keys = append(keys, k)
	}
	ByTopic(keys, func(topic string, partitions []int32) {
		t := kmsg.NewOffsetCommitRequestTopic()
		t.Topic = topic
		for _, id := range partitions {
			p := kmsg.NewOffsetCommitRequestTopicPartition()
			p.Partition, p.Offset, p.LeaderEpoch, p.Metadata = id, offsets[kafka.TopicPartition{Topic: topic, Partition: id}], -1, kmsg.StringPtr("")
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	})
	first := func(r kmsg.Response) int16 {
		for _, t := range r.(*kmsg.OffsetCommitResponse).Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 {
					return p.ErrorCode
				}
			}
		}
		return 0
	}
	// The AdminClient uses the latest version that identifies topics by name.
	r, _, err := a.GroupCoordinator("alterConsumerGroupOffsets", id, AtMost{req, 9}, first)
	if err != nil {
		return err
	}
	if err := CodeError(first(r), nil); err != nil {
		return err
	}
	return nil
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

// DeleteGroup deletes a group.
func (a *Admin) DeleteGroup(id string) error {
	req := kmsg.NewPtrDeleteGroupsRequest()
	req.Groups = []string{id}
	code := func(r kmsg.Response) int16 {
		if g := r.(*kmsg.DeleteGroupsResponse).Groups; len(g) > 0 {
			return g[0].ErrorCode
		}
		return 0
	}
	r, _, err := a.GroupCoordinator("deleteConsumerGroups", id, req, code)
	if err != nil {
		return err
	}
	if err := CodeError(code(r), nil); err != nil {
		return err
	}
	return nil
}
