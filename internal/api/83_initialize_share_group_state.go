package api

// InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
// ReadShareGroupStateSummary (KIP-932, 1226). Brokers send them to share coordinators. Each
// partition of a request may belong to a different shard.

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// State handles APIs 83 to 87.
func (s *Shares) State(r *rpc.Request) *rpc.Pending {
	key := kmsg.Key(r.Key)
	req := key.Request()
	if !decodeKept(r, req) {
		return nil
	}
	items := share.RequestItems(req)
	if err := s.Broker.Authorize.cluster(r, kmsg.ACLOperationClusterAction); err != nil {
		for i := range items {
			items[i].Err = err
		}
		respond(r, share.Response(key, items))
		return nil
	}
	if len(items) == 0 || items[0].Group == "" {
		respond(r, key.Response())
		return nil
	}
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { respond(r, share.Response(key, items)) }}
	done := completeAfter(p, len(items))
	for i := range items {
		it := &items[i]
		s.Shards.Do(s.Shards.Partition(it.Key.String()), func(shard *share.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return shard.Handle(now, call, key, it)
		}, func(_ kmsg.Response, err error) {
			it.Err = cmp.Or(err, it.Err)
			done()
		})
	}
	return p
}
