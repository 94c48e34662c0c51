package api

// OffsetForLeaderEpoch, versions 0 to 4 (KIP-101, 320).

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// OffsetForLeaderEpoch handles API 23.
func (b *Broker) OffsetForLeaderEpoch(r *rpc.Request) *rpc.Pending {
	var req kmsg.OffsetForLeaderEpochRequest
	if !decode(r, &req) {
		return nil
	}
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	isBroker := b.Authorize.isBroker(r)
	for _, t := range req.Topics {
		rt := kmsg.NewOffsetForLeaderEpochResponseTopic()
		rt.Topic = t.Topic
		allowed := isBroker || b.Authorize.topic(r, kmsg.ACLOperationDescribe, t.Topic) == nil
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			rp.Partition, rp.LeaderEpoch, rp.EndOffset = p.Partition, int32(kafka.NoLeaderEpoch), kafka.NoOffset
			rep, err := b.Replicas().Lookup(t.Topic, p.Partition)
			if !allowed {
				err = kerr.TopicAuthorizationFailed
			}
			if err == nil {
				var epoch kafka.LeaderEpoch
				if epoch, rp.EndOffset, err = rep.EndOffsetForEpoch(kafka.LeaderEpoch(p.CurrentLeaderEpoch), kafka.LeaderEpoch(p.LeaderEpoch)); err == nil {
					rp.LeaderEpoch = int32(epoch)
				}
			}
			causesOf(r).logPartition(t.Topic, p.Partition, err)
			rp.ErrorCode = kerr.Code(err)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	respond(r, resp)
	return nil
}
