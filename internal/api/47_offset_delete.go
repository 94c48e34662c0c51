package api

// OffsetDelete, version 0 (KIP-496). It removes a group's offsets for topics that the group no
// longer reads.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// OffsetDelete handles API 47.
func (g *Groups) OffsetDelete(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrOffsetDeleteRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if err := g.checkGroup(r, kmsg.ACLOperationDelete, req.Group); err != nil {
		return refuse(r, req, err)
	}
	// Send the request to the group's coordinator even if no partition remains, because it may
	// refuse the request as a whole.
	refused := map[string][]kmsg.OffsetDeleteResponseTopicPartition{}
	var order []string
	image := g.Broker.Image()
	for i := range req.Topics {
		t := &req.Topics[i]
		known, err := g.committable(r, image, false, [16]byte{}, t.Topic)
		t.Partitions = keepKnown(known, err, t.Partitions, func(p *kmsg.OffsetDeleteRequestTopicPartition) int32 { return p.Partition }, func(id int32, code int16) {
			refused[t.Topic] = append(refused[t.Topic], kmsg.OffsetDeleteResponseTopicPartition{Partition: id, ErrorCode: code})
		})
		order = append(order, t.Topic)
	}
	changed := g.offsetChanges(r, timeline.DeleteOffsets, req.Group)
	return g.ask(req.Group, func(s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		changed.readOld(s, call)
		return s.OffsetDelete(call, req)
	}, func(resp kmsg.Response, err error) kmsg.Response {
		if err != nil {
			return schema.ErrorResponse(req, err)
		}
		out := resp.(*kmsg.OffsetDeleteResponse)
		changed.deleted(out)
		for i := range out.Topics {
			t := &out.Topics[i]
			t.Partitions = append(t.Partitions, refused[order[i]]...)
			refused[order[i]] = nil
		}
		return out
	})
}
