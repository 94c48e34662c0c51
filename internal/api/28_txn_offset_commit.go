package api

// TxnOffsetCommit, versions 0 to 6 (KIP-98, 447, 890, 1319). It commits a group's offsets as part
// of a producer's transaction. In version 6 and later, topics have IDs instead of names.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// TxnOffsetCommit handles API 28.
func (g *Groups) TxnOffsetCommit(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	if !decodeKept(r, req) {
		return nil
	}
	switch {
	case !g.Broker.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, req.TransactionalID):
		return refuse(r, req, kerr.TransactionalIDAuthorizationFailed)
	case !g.mayGroup(r, kmsg.ACLOperationRead, req.Group):
		return refuse(r, req, kerr.GroupAuthorizationFailed)
	}
	refused := g.refuseTxnOffsets(r, req)
	merge := func(resp kmsg.Response) kmsg.Response {
		out := resp.(*kmsg.TxnOffsetCommitResponse)
		out.Topics = mergeTopics(refused, out.Topics,
			func(t *kmsg.TxnOffsetCommitResponseTopic) topicKey { return topicKey{t.Topic, t.TopicID} },
			func(to, from *kmsg.TxnOffsetCommitResponseTopic) {
				to.Partitions = append(to.Partitions, from.Partitions...)
			})
		return out
	}
	if len(req.Topics) == 0 {
		respond(r, merge(kmsg.NewPtrTxnOffsetCommitResponse()))
		return nil
	}
	if req.Group == "" {
		respond(r, merge(schema.ErrorResponse(req, kerr.InvalidGroupID)))
		return nil
	}
	answer := func(resp kmsg.Response, err error) kmsg.Response {
		if err != nil {
			if req.Version < 2 && kerr.Code(err) == kerr.CoordinatorLoadInProgress.Code {
				err = kerr.CoordinatorNotAvailable // the other error is fatal for old producers
			}
			resp = schema.ErrorResponse(req, err)
		}
		return merge(resp)
	}
	outsider := outsiderOf(r, req.Generation)
	return g.Broker.verifyOffsets(r, req, g.Shards.Partition(req.Group), func(err error) *rpc.Pending {
		if err != nil {
			causesOf(r).log(err)
			respond(r, answer(nil, g.Broker.recoverable(txnRequestOf(r, req.ProducerID), err)))
			return nil
		}
		return g.ask(req.Group, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.WatchCommit(now, req.Group, outsider, s.TxnOffsetCommit(now, call, req))
		}, answer)
	})
}

// refuseTxnOffsets is refuseOffsets for a TxnOffsetCommit request.
func (g *Groups) refuseTxnOffsets(r *rpc.Request, req *kmsg.TxnOffsetCommitRequest) (refused []kmsg.TxnOffsetCommitResponseTopic) {
	image := g.Broker.Image()
	topics := req.Topics[:0]
	for _, t := range req.Topics {
		known, err := g.committable(r, image, req.Version >= 6, t.TopicID, t.Topic)
		if known != nil {
			t.Topic, t.TopicID = known.Name, known.ID
		}
		e := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		t.Partitions = keepKnown(known, err, t.Partitions, func(p *kmsg.TxnOffsetCommitRequestTopicPartition) int32 { return p.Partition }, func(id int32, code int16) {
			e.Partitions = append(e.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: id, ErrorCode: code})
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
