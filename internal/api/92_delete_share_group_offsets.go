package api

// DeleteShareGroupOffsets, version 0 (KIP-932). It deletes the progress of an empty share group in
// some topics.

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DeleteShareGroupOffsets handles API 92.
func (g *Groups) DeleteShareGroupOffsets(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if !g.shareProtocol() {
		return refuse(r, req, kerr.UnsupportedVersion)
	}
	if err := g.checkGroup(r, kmsg.ACLOperationDelete, req.GroupID); err != nil {
		return refuse(r, req, err)
	}
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	var allowed []string
	for _, t := range req.Topics {
		if err := g.Broker.Authorize.topic(r, kmsg.ACLOperationRead, t.Topic); err != nil {
			resp.Topics = append(resp.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic, ErrorCode: kerr.Code(err), ErrorMessage: kerr.Message(err)})
		} else {
			allowed = append(allowed, t.Topic)
		}
	}
	p, finish := respondLater(req, resp)
	changed := g.offsetChanges(r, timeline.DeleteOffsets, req.GroupID)
	var next *kmsg.DeleteShareGroupStateRequest
	g.Shards.Do(g.Shards.Partition(req.GroupID), func(s *group.Shard, now time.Time, call coordinator.Call) (out coordinator.Result) {
		out, next = s.DeleteShareGroupOffsets(now, call, req.GroupID, allowed)
		return out
	}, func(got kmsg.Response, err error) {
		if err == nil {
			resp.Topics = append(resp.Topics, got.(*kmsg.DeleteShareGroupOffsetsResponse).Topics...)
		}
		if err != nil || len(next.Topics) == 0 {
			finish(err)
			return
		}
		g.deleteShareState(next, resp, func(err error) {
			changed.sharesDeleted(next, resp, err)
			finish(err)
		})
	})
	return p
}

// deleteShareState sends a request to the share coordinators. It copies their errors to resp, and
// reports the other topics to the group's shard.
func (g *Groups) deleteShareState(req *kmsg.DeleteShareGroupStateRequest, resp *kmsg.DeleteShareGroupOffsetsResponse, done func(error)) {
	g.Broker.ShareStates.Delete(req, func(got *kmsg.DeleteShareGroupStateResponse) {
		codes := map[kafka.TopicID]int16{}
		for _, t := range got.Topics {
			for _, p := range t.Partitions {
				codes[t.TopicID] = cmp.Or(codes[t.TopicID], p.ErrorCode)
			}
		}
		var deleted []kafka.TopicID
		for i := range resp.Topics {
			t := &resp.Topics[i]
			if code, asked := codes[t.TopicID]; code != 0 {
				t.ErrorCode, t.ErrorMessage = code, kerr.Message(kerr.ForCode(code))
			} else if asked {
				deleted = append(deleted, t.TopicID)
			}
		}
		g.Shards.Do(g.Shards.Partition(req.GroupID), func(s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
			return s.ShareStateDeleted(call, req.GroupID, deleted)
		}, func(_ kmsg.Response, err error) { done(err) })
	})
}
