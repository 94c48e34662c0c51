package api

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/share/sharing"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Shares handles the requests for the records of share groups, and for their durable state.
type Shares struct {
	Broker *Broker
	Shards Shards[*share.Shard]
	Set    *sharing.Set
}

// Routes returns the routes for these requests.
func (s *Shares) Routes() []Route {
	return []Route{
		{kmsg.ShareFetch.Int16(), s.ShareFetch},
		{kmsg.ShareAcknowledge.Int16(), s.ShareAcknowledge},
		{kmsg.InitializeShareGroupState.Int16(), s.State},
		{kmsg.ReadShareGroupState.Int16(), s.State},
		{kmsg.WriteShareGroupState.Int16(), s.State},
		{kmsg.DeleteShareGroupState.Int16(), s.State},
		{kmsg.ReadShareGroupStateSummary.Int16(), s.State},
	}
}

// completeAfter returns a function whose nth call completes p.
func completeAfter(p *rpc.Pending, n int) func() {
	var calls atomic.Int64
	return func() {
		if calls.Add(1) == int64(n) {
			p.Complete()
		}
	}
}
