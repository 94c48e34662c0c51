package api

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// offsetChanges records how a request changes a group's offsets. nil records nothing.
type offsetChanges struct {
	changes
	action timeline.Action
	group  string
	old    map[kafka.TopicPartition]kafka.Offset // nil if they are unknown
	events []timeline.Event
}

func (g *Groups) offsetChanges(r *rpc.Request, a timeline.Action, name string) *offsetChanges {
	if g.Broker.Journal == nil {
		return nil
	}
	return &offsetChanges{changes: changesOf(g.Broker.Journal, r), action: a, group: name}
}

// readOld runs on the shard, before the change.
func (c *offsetChanges) readOld(s *group.Shard, call coordinator.Call) {
	if c == nil {
		return
	}
	c.old = map[kafka.TopicPartition]kafka.Offset{}
	for _, reply := range s.OffsetFetch(call, &kmsg.OffsetFetchRequestGroup{Group: c.group, MemberEpoch: -1}, false).Replies {
		if resp, ok := reply.Response.(*kmsg.OffsetFetchResponse); ok {
			for _, t := range resp.Groups[0].Topics {
				for _, p := range t.Partitions {
					c.old[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
				}
			}
		}
	}
}

func (c *offsetChanges) add(tp kafka.TopicPartition, offset kafka.Offset, code int16) {
	was, is := "", offsetText(offset)
	if old, ok := c.old[tp]; ok {
		was = offsetText(old)
	} else if c.old != nil {
		was = timeline.None
	}
	if code == 0 && was != is {
		c.events = append(c.events, timeline.OfPartition(c.action, tp.Topic, tp.Partition, was, is).Of(timeline.Group, c.group))
	}
}

func (c *offsetChanges) committed(req *kmsg.OffsetCommitRequest, m kmsg.Response) {
	resp, ok := m.(*kmsg.OffsetCommitResponse)
	if c == nil || !ok {
		return
	}
	wanted, names := map[kafka.TopicPartition]kafka.Offset{}, map[kafka.TopicID]string{}
	for _, t := range req.Topics {
		names[t.TopicID] = t.Topic
		for _, p := range t.Partitions {
			wanted[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
		}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: cmp.Or(t.Topic, names[t.TopicID]), Partition: p.Partition}
			c.add(tp, wanted[tp], p.ErrorCode)
		}
	}
	c.record(c.events...)
}

func (c *offsetChanges) deleted(resp *kmsg.OffsetDeleteResponse) {
	if c == nil || resp.ErrorCode != 0 {
		return
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			c.add(kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}, kafka.NoOffset, p.ErrorCode)
		}
	}
	c.record(c.events...)
}

func (c *offsetChanges) sharesAltered(req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse, err error) {
	if c == nil || err != nil {
		return
	}
	wanted := map[kafka.TopicPartition]kafka.Offset{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			wanted[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.StartOffset
		}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			c.add(tp, wanted[tp], p.ErrorCode)
		}
	}
	c.record(c.events...)
}

func (c *offsetChanges) sharesDeleted(req *kmsg.DeleteShareGroupStateRequest, resp *kmsg.DeleteShareGroupOffsetsResponse, err error) {
	if c == nil || err != nil {
		return
	}
	results := map[kafka.TopicID]kmsg.DeleteShareGroupOffsetsResponseTopic{}
	for _, t := range resp.Topics {
		results[t.TopicID] = t
	}
	for _, t := range req.Topics {
		if result, ok := results[t.TopicID]; ok {
			for _, p := range t.Partitions {
				c.add(kafka.TopicPartition{Topic: result.Topic, Partition: p.Partition}, kafka.NoOffset, result.ErrorCode)
			}
		}
	}
	c.record(c.events...)
}

// deletedGroups records one shard's answer to DeleteGroups.
func (c changes) deletedGroups(m kmsg.Response, err error) {
	if resp, ok := m.(*kmsg.DeleteGroupsResponse); ok && err == nil {
		for _, g := range resp.Groups {
			if g.ErrorCode == 0 {
				c.record(timeline.Event{Action: timeline.DeleteGroup, Kind: timeline.Group, Name: g.Group})
			}
		}
	}
}
