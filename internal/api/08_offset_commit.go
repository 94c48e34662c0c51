package api

// OffsetCommit, versions 0 to 10 (KIP-211, 345, 848). In version 10 and later, topics have IDs
// instead of names. Each topic that doesn't exist or that the client may not read gets its own
// error, and the group's coordinator receives only the rest.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// OffsetCommit handles API 8.
func (g *Groups) OffsetCommit(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrOffsetCommitRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if !g.mayGroup(r, kmsg.ACLOperationRead, req.Group) {
		return refuse(r, req, kerr.GroupAuthorizationFailed)
	}
	var unsupported kmsg.Response
	if req.Version == 0 { // it commits to ZooKeeper, so Kafka refuses it in KRaft mode
		unsupported = schema.ErrorResponse(req, kerr.UnsupportedVersion)
	}
	refused := g.refuseOffsets(r, req)
	if len(req.Topics) == 0 {
		resp := kmsg.NewPtrOffsetCommitResponse()
		resp.Topics = refused
		respond(r, resp)
		return nil
	}
	if unsupported != nil {
		respond(r, unsupported)
		return nil
	}
	outsider := outsiderOf(r, req.Generation)
	var reset *offsetChanges
	if req.Generation < 0 && fromAdminTool(r) {
		reset = g.offsetChanges(r, timeline.ResetOffsets, req.Group)
	}
	if extension.IsLocalClient(r.ClientID) {
		outsider = group.Client{} // our tools also read topics, but are no group's consumer
	}
	return g.ask(req.Group, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		reset.readOld(s, call)
		return s.WatchCommit(now, req.Group, outsider, s.OffsetCommit(now, call, req))
	}, func(resp kmsg.Response, err error) kmsg.Response {
		if err != nil {
			resp = schema.ErrorResponse(req, err)
		}
		reset.committed(req, resp)
		if refused != nil {
			out := resp.(*kmsg.OffsetCommitResponse)
			out.Topics = mergeTopics(refused, out.Topics,
				func(t *kmsg.OffsetCommitResponseTopic) topicKey { return topicKey{t.Topic, t.TopicID} },
				func(to, from *kmsg.OffsetCommitResponseTopic) {
					to.Partitions = append(to.Partitions, from.Partitions...)
				})
		}
		return resp
	})
}

// refuseOffsets removes the topics and partitions for which the client can't commit offsets from
// the request, and returns their errors. The remaining topics get both their name and their ID.
func (g *Groups) refuseOffsets(r *rpc.Request, req *kmsg.OffsetCommitRequest) (refused []kmsg.OffsetCommitResponseTopic) {
	image := g.Broker.Image()
	topics := req.Topics[:0]
	for _, t := range req.Topics {
		known, err := g.committable(r, image, req.Version >= 10, t.TopicID, t.Topic)
		if known != nil {
			t.Topic, t.TopicID = known.Name, known.ID
		}
		e := kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		t.Partitions = keepKnown(known, err, t.Partitions, func(p *kmsg.OffsetCommitRequestTopicPartition) int32 { return p.Partition }, func(id int32, code int16) {
			e.Partitions = append(e.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: id, ErrorCode: code})
		})
		if len(t.Partitions) > 0 {
			topics = append(topics, t)
		}
		if e.Partitions != nil || err != nil {
			refused = append(refused, e)
		}
	}
	req.Topics = topics
	return refused
}
