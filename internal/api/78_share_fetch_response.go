package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// respond sends the response. A client gets the records that take it above its quota, and pauses
// afterwards. Withholding them would leave them locked, and use up one of their deliveries.
func (c *shareFetch) respond(r *rpc.Request) *rpc.Pending {
	resp := kmsg.NewPtrShareFetchResponse()
	resp.Version, resp.AcquisitionLockTimeoutMillis = r.Version, int32(c.settings.LockDuration.Milliseconds())
	var nodes []wire.NodeEndpoint
	var sources []rpc.Source
	size := 0
	c.count(r)
	c.noteTopics(r)
	for _, parts := range c.byTopic() {
		t := kmsg.ShareFetchResponseTopic{TopicID: parts[0].TopicID}
		for _, p := range parts {
			out := p.fetched()
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = c.redirect(r, p, &nodes)
			t.Partitions, sources = append(t.Partitions, out), append(sources, p.records)
			if p.records != nil {
				size += p.records.Len()
				p.from.Replica().CountConsumed(r.Now, p.records.Len())
			}
		}
		resp.Topics = append(resp.Topics, t)
	}
	for _, n := range nodes {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{
			NodeID: int32(n.NodeID), Host: n.Host, Port: n.Port, Rack: n.Rack,
		})
	}
	if c.quota.limit > 0 {
		r.Response.Throttle = c.Broker.Quotas.add(c.quota, float64(size))
	}
	resp.ThrottleMillis = throttleTime(r)
	countErrors(r, resp)
	wire.AppendShareFetch(&r.Response, resp, sources)
	return nil
}

func (p *sharePart) fetched() kmsg.ShareFetchResponseTopicPartition {
	out := kmsg.ShareFetchResponseTopicPartition{
		Partition: p.Partition, ErrorCode: p.fetchErr.code, ErrorMessage: p.fetchErr.text,
		AcknowledgeErrorCode: p.ackErr.code, AcknowledgeErrorMessage: p.ackErr.text,
	}
	for _, b := range p.acquired {
		out.AcquiredRecords = append(out.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
			FirstOffset: b.First, LastOffset: b.Last, DeliveryCount: b.Count,
		})
	}
	return out
}
