package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// This file contains the AdminClient calls sent to group coordinators.

// groupNode is a group's coordinator.
type groupNode struct {
	id   int32
	host string
	port int32
}

// groupDescription describes a consumer group using either protocol.
type groupDescription struct {
	id          string
	node        groupNode
	state       string
	assignor    string
	members     []groupMember
	epoch       *int32 // nil for a classic group
	targetEpoch *int32
}

// groupMember is a member of a group.
type groupMember struct {
	id, instance, client, host string
	epoch                      *int32 // nil for a classic group
	upgraded                   *bool  // whether a consumer group's member uses the new protocol
	assigned, target           []kafka.TopicPartition
}

// committedOffset is a group's committed offset for one partition.
type committedOffset struct {
	offset int64
	epoch  int32 // -1 if the consumer didn't provide one
}

// coordinatorMoved reports whether an error code means that the coordinator must be looked up
// again.
func coordinatorMoved(code int16) bool {
	return code == kerr.CoordinatorLoadInProgress.Code || code == kerr.CoordinatorNotAvailable.Code || code == kerr.NotCoordinator.Code
}

// coordinator sends a request to a group's coordinator. codeOf returns the response's error code,
// which may indicate that the group has moved to another coordinator.
func (a *admin) coordinator(call, group string, req kmsg.Request, codeOf func(kmsg.Response) int16) (kmsg.Response, groupNode, error) {
	return a.coordinatorOf(call, 0, group, req, codeOf)
}

// coordinatorOf is like coordinator, but for any kind of key: 0 for a group, 1 for a transactional
// id.
func (a *admin) coordinatorOf(call string, kind int8, key string, req kmsg.Request, codeOf func(kmsg.Response) int16) (kmsg.Response, groupNode, error) {
	var node groupNode
	resp, err := a.try(call, a.timeout, func(ctx context.Context) (kmsg.Response, error) {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorType, find.CoordinatorKey, find.CoordinatorKeys = kind, key, []string{key}
		found, err := find.RequestWith(ctx, seedRequester{a})
		if err != nil {
			return nil, err
		}
		code, text := found.ErrorCode, found.ErrorMessage
		node = groupNode{found.NodeID, found.Host, found.Port}
		if len(found.Coordinators) > 0 {
			c := found.Coordinators[0]
			code, text = c.ErrorCode, c.ErrorMessage
			node = groupNode{c.NodeID, c.Host, c.Port}
		}
		if coordinatorMoved(code) {
			a.next++
			return nil, notReady{code}
		}
		if code != 0 {
			return nil, codeError(code, text)
		}
		b, err := a.node(ctx, node.id)
		if err != nil {
			return nil, err
		}
		got, err := b.Request(ctx, req)
		if err != nil {
			delete(a.addrs, node.id)
			return nil, err
		}
		if code := codeOf(got); coordinatorMoved(code) {
			return nil, notReady{code}
		}
		return got, nil
	})
	return resp, node, err
}

// brokers returns the ids of all brokers.
func (a *admin) brokers(call string) ([]int32, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	r, err := a.any(call, req)
	if err != nil {
		return nil, err
	}
	var ids []int32
	for _, b := range r.(*kmsg.MetadataResponse).Brokers {
		ids = append(ids, b.NodeID)
	}
	return ids, nil
}

// listGroups requests the groups of all brokers. Empty filters select everything.
func (a *admin) listGroups(types, states []string) ([]kmsg.ListGroupsResponseGroup, error) {
	ids, err := a.brokers("findAllBrokers")
	if err != nil {
		return nil, &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Failed to find brokers to send ListGroups", Inner: nil}
	}
	seen := map[string]bool{}
	var groups []kmsg.ListGroupsResponseGroup
	for _, id := range ids {
		var resp *kmsg.ListGroupsResponse
		_, err := a.try("listGroups", a.timeout, func(ctx context.Context) (kmsg.Response, error) {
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
		if err := codeError(resp.ErrorCode, nil); err != nil {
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

// describeConsumerGroup describes a group. It first assumes that the group uses the consumer
// protocol, and falls back to the request for classic groups.
func (a *admin) describeConsumerGroup(id string) (*groupDescription, error) {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = []string{id}
	r, node, err := a.coordinator("describeConsumerGroups", id, req, func(r kmsg.Response) int16 {
		if g := r.(*kmsg.ConsumerGroupDescribeResponse).Groups; len(g) > 0 {
			return g[0].ErrorCode
		}
		return 0
	})
	if err != nil && !unsupported(err) {
		return nil, err
	}
	if err == nil {
		groups := r.(*kmsg.ConsumerGroupDescribeResponse).Groups
		if len(groups) == 0 {
			return nil, codeError(kerr.UnknownServerError.Code, nil)
		}
		g := &groups[0]
		switch g.ErrorCode {
		case 0:
			return modernGroup(g, node), nil
		case kerr.GroupIDNotFound.Code, kerr.UnsupportedVersion.Code:
		default:
			return nil, codeError(g.ErrorCode, g.ErrorMessage)
		}
	}
	return a.describeClassicGroup(id)
}

// unsupported reports whether an error means that the broker doesn't support an API.
func unsupported(err error) bool {
	var j *JavaError
	return errors.As(err, &j) && (j.Code == kerr.UnsupportedVersion.Code || j.Class == "org.apache.kafka.common.errors.UnsupportedVersionException")
}

func modernGroup(g *kmsg.ConsumerGroupDescribeResponseGroup, node groupNode) *groupDescription {
	d := &groupDescription{id: g.Group, node: node, state: g.State, assignor: g.AssignorName, epoch: &g.Epoch, targetEpoch: &g.AssignmentEpoch}
	for i := range g.Members {
		m := &g.Members[i]
		x := groupMember{id: m.MemberID, client: m.ClientID, host: m.ClientHost, epoch: &m.MemberEpoch}
		if m.InstanceID != nil {
			x.instance = *m.InstanceID
		}
		if m.MemberType >= 0 {
			upgraded := m.MemberType == 1
			x.upgraded = &upgraded
		}
		for _, t := range m.Assignment.TopicPartitions {
			for _, p := range t.Partitions {
				x.assigned = append(x.assigned, kafka.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
		for _, t := range m.TargetAssignment.TopicPartitions {
			for _, p := range t.Partitions {
				x.target = append(x.target, kafka.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
		d.members = append(d.members, x)
	}
	return d
}

func (a *admin) describeClassicGroup(id string) (*groupDescription, error) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{id}
	r, node, err := a.coordinator("describeConsumerGroups", id, req, func(r kmsg.Response) int16 {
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
		return nil, codeError(kerr.UnknownServerError.Code, nil)
	}
	g := &groups[0]
	if err := codeError(g.ErrorCode, g.ErrorMessage); err != nil {
		return nil, err
	}
	if g.ProtocolType != "" && g.ProtocolType != "consumer" {
		return nil, illegalArgument(fmt.Sprintf("GroupId %s is not a consumer group (%s).", id, g.ProtocolType))
	}
	d := &groupDescription{id: g.Group, node: node, state: g.State, assignor: g.Protocol}
	for i := range g.Members {
		m := &g.Members[i]
		x := groupMember{id: m.MemberID, client: m.ClientID, host: m.ClientHost}
		if m.InstanceID != nil {
			x.instance = *m.InstanceID
		}
		var got kmsg.ConsumerMemberAssignment
		if len(m.MemberAssignment) > 0 {
			if err := got.ReadFrom(m.MemberAssignment); err != nil {
				return nil, fmt.Errorf("parse assignment of member %s: %w", m.MemberID, err)
			}
		}
		for _, t := range got.Topics {
			for _, p := range t.Partitions {
				x.assigned = append(x.assigned, kafka.TopicPartition{Topic: t.Topic, Partition: p})
			}
		}
		d.members = append(d.members, x)
	}
	return d, nil
}

// groupOffsets returns all committed offsets of a group. If stable is set, it waits until no
// pending transaction can change them.
func (a *admin) groupOffsets(id string, stable bool) (map[kafka.TopicPartition]committedOffset, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.Topics, req.RequireStable = id, nil, stable
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, g.Topics, g.MemberEpoch = id, nil, -1
	req.Groups = []kmsg.OffsetFetchRequestGroup{g}
	r, _, err := a.coordinator("listConsumerGroupOffsets", id, atMost{req, 9}, func(r kmsg.Response) int16 {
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
	out := map[kafka.TopicPartition]committedOffset{}
	add := func(topic string, partition int32, offset int64, epoch int32, code int16) {
		if code == 0 && offset >= 0 {
			out[kafka.TopicPartition{Topic: topic, Partition: partition}] = committedOffset{offset, epoch}
		}
	}
	if len(resp.Groups) > 0 {
		if err := codeError(resp.Groups[0].ErrorCode, nil); err != nil {
			return nil, err
		}
		for _, t := range resp.Groups[0].Topics {
			for _, p := range t.Partitions {
				add(t.Topic, p.Partition, p.Offset, p.LeaderEpoch, p.ErrorCode)
			}
		}
		return out, nil
	}
	if err := codeError(resp.ErrorCode, nil); err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			add(t.Topic, p.Partition, p.Offset, p.LeaderEpoch, p.ErrorCode)
		}
	}
	return out, nil
}

// byTopic calls each with the partitions of each topic. Topics and partitions are in ascending
// order.
func byTopic(keys []kafka.TopicPartition, each func(topic string, partitions []int32)) {
	keys = slices.Clone(keys)
	sortKeys(keys)
	for len(keys) > 0 {
		n := 1
		for n < len(keys) && keys[n].Topic == keys[0].Topic {
			n++
		}
		ids := make([]int32, n)
		for i := range ids {
			ids[i] = keys[i].Partition
		}
		each(keys[0].Topic, ids)
		keys = keys[n:]
	}
}

func sortKeys(keys []kafka.TopicPartition) {
	slices.SortFunc(keys, func(a, b kafka.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// alterGroupOffsets commits offsets for a group without members.
func (a *admin) alterGroupOffsets(id string, offsets map[kafka.TopicPartition]int64) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = id, -1
	keys := make([]kafka.TopicPartition, 0, len(offsets))
	for k := range offsets {
		keys = append(keys, k)
	}
	byTopic(keys, func(topic string, partitions []int32) {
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
	r, _, err := a.coordinator("alterConsumerGroupOffsets", id, atMost{req, 9}, first)
	if err != nil {
		return err
	}
	if err := codeError(first(r), nil); err != nil {
		return err
	}
	return nil
}

// atMost is a request sent with at most the given version.
type atMost struct {
	kmsg.Request
	version int16
}

// MaxVersion returns the highest version that the client may use.
func (r atMost) MaxVersion() int16 { return r.version }

// deleteGroupOffsets deletes a group's committed offsets and returns an error for the whole
// request, and one for each partition that failed.
func (a *admin) deleteGroupOffsets(id string, keys []kafka.TopicPartition) (map[kafka.TopicPartition]*JavaError, error) {
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = id
	byTopic(keys, func(topic string, partitions []int32) {
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic = topic
		for _, id := range partitions {
			p := kmsg.NewOffsetDeleteRequestTopicPartition()
			p.Partition = id
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	})
	r, _, err := a.coordinator("deleteConsumerGroupOffsets", id, req, func(r kmsg.Response) int16 { return r.(*kmsg.OffsetDeleteResponse).ErrorCode })
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.OffsetDeleteResponse)
	if err := codeError(resp.ErrorCode, nil); err != nil {
		return nil, err
	}
	failed := map[kafka.TopicPartition]*JavaError{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := codeError(p.ErrorCode, nil); err != nil {
				failed[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = err
			}
		}
	}
	return failed, nil
}

// deleteGroup deletes a group.
func (a *admin) deleteGroup(id string) error {
	req := kmsg.NewPtrDeleteGroupsRequest()
	req.Groups = []string{id}
	code := func(r kmsg.Response) int16 {
		if g := r.(*kmsg.DeleteGroupsResponse).Groups; len(g) > 0 {
			return g[0].ErrorCode
		}
		return 0
	}
	r, _, err := a.coordinator("deleteConsumerGroups", id, req, code)
	if err != nil {
		return err
	}
	if err := codeError(code(r), nil); err != nil {
		return err
	}
	return nil
}

// topicPartitions returns the partitions of each topic. The error names the first topic that
// failed.
func (a *admin) topicPartitions(names []string) (map[string][]kmsg.MetadataResponseTopicPartition, error) {
	out := map[string][]kmsg.MetadataResponseTopicPartition{}
	for _, name := range names {
		partitions, err := a.describeTopic(name)
		if err != nil {
			return nil, err
		}
		out[name] = partitions
	}
	return out, nil
}

// describeTopic returns a topic's partitions.
func (a *admin) describeTopic(name string) ([]kmsg.MetadataResponseTopicPartition, error) {
	req := kmsg.NewPtrMetadataRequest()
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = &name
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{t}, false
	r, err := a.any("describeTopics", req)
	if err != nil {
		return nil, err
	}
	topics := r.(*kmsg.MetadataResponse).Topics
	if len(topics) == 0 {
		return nil, codeError(kerr.UnknownTopicOrPartition.Code, nil)
	}
	if err := codeError(topics[0].ErrorCode, nil); err != nil {
		return nil, err
	}
	return topics[0].Partitions, nil
}
