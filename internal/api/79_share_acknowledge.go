package api

// ShareAcknowledge, versions 1 and 2 (KIP-932, 1222). A member of a share group accepts, releases,
// rejects or renews records that it holds, or closes its session.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/share/delivery"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ShareAcknowledge handles API 79.
func (s *Shares) ShareAcknowledge(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrShareAcknowledgeRequest()
	if !decodeKept(r, req) {
		return nil
	}
	c, err := s.begin(r, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	if err == nil {
		err = s.Set.Advance(c.member, c.epoch)
	}
	if err != nil {
		return failShare(r, err)
	}
	for _, t := range req.Topics {
		for _, asked := range t.Partitions {
			p := c.part(t.TopicID, asked.Partition)
			p.listed = true
			for _, b := range asked.AcknowledgementBatches {
				p.acks = append(p.acks, delivery.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
		}
	}
	return c.acknowledge(r, req.IsRenewAck, c.respondAcknowledged)
}

func (c *shareCall) respondAcknowledged(r *rpc.Request) *rpc.Pending {
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	resp.AcquisitionLockTimeoutMillis = int32(c.settings.LockDuration.Milliseconds())
	var nodes []wire.NodeEndpoint
	c.count(r)
	for _, parts := range c.byTopic() {
		t := kmsg.ShareAcknowledgeResponseTopic{TopicID: parts[0].TopicID}
		for _, p := range parts {
			out := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ackErr.code, ErrorMessage: p.ackErr.text}
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = c.redirect(r, p, &nodes)
			t.Partitions = append(t.Partitions, out)
		}
		resp.Topics = append(resp.Topics, t)
	}
	for _, n := range nodes {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{
			NodeID: int32(n.NodeID), Host: n.Host, Port: n.Port, Rack: n.Rack,
		})
	}
	respond(r, resp)
	return nil
}
