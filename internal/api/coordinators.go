package api

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Shards runs operations on this broker's shards of one coordinator.
type Shards[S coordinator.Shard] interface {
	// Partition returns the partition of the internal topic whose shard is responsible for a group
	// or a transactional ID.
	Partition(name string) int32
	// Led returns the partitions whose shards are on this broker, in ascending order, including
	// those still loading, but not those whose log could not be read.
	Led() []int32
	// Do runs op on a partition's shard. It calls done exactly once, with the response or an error:
	// NOT_COORDINATOR if the shard isn't on this broker, COORDINATOR_LOAD_IN_PROGRESS, or the error
	// from the shard or the write. done must not block and may be called before Do returns.
	Do(partition int32, op func(s S, now time.Time, call coordinator.Call) coordinator.Result, done func(kmsg.Response, error))
}

// Groups handles requests sent by consumers to their group coordinator.
type Groups struct {
	Broker *Broker
	Shards Shards[*group.Shard]
	Lags   Lags // may be nil

	creations creations
}

// Transactions handles requests sent by transactional producers to their coordinator, and by
// transaction coordinators to partition leaders.
type Transactions struct {
	Broker *Broker
	Shards Shards[*txn.Shard]
	// Groups provides the shards whose offsets can be part of a transaction.
	Groups Shards[*group.Shard]
}

// decodeKept decodes a request that is still needed after the handler returns.
func decodeKept(r *rpc.Request, req kmsg.Request) bool {
	return decodeBody(r, req, slices.Clone(r.Body))
}

// askShard runs op on the shard for name, and responds to r with the result. An error for the whole
// request becomes the response that Kafka sends in this case.
func askShard[S coordinator.Shard](r *rpc.Request, in Shards[S], name string, req kmsg.Request, op func(s S, now time.Time, call coordinator.Call) coordinator.Result) *rpc.Pending {
	var resp kmsg.Response
	var failed error
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) {
		if resp == nil {
			r.Response.Fail = failed
			return
		}
		respond(r, resp)
	}}
	in.Do(in.Partition(name), op, func(got kmsg.Response, err error) {
		if err != nil {
			got = schema.ErrorResponse(req, err)
		}
		resp, failed = got, err
		p.Complete()
	})
	return p
}
