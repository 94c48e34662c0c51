package api

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Routes returns the routes for the transaction APIs. They include InitProducerId, which
// non-transactional producers also use.
func (t *Transactions) Routes() []Route {
	return []Route{
		{kmsg.InitProducerID.Int16(), t.InitProducerID},
		{kmsg.AddPartitionsToTxn.Int16(), t.AddPartitionsToTxn},
		{kmsg.AddOffsetsToTxn.Int16(), t.AddOffsetsToTxn},
		{kmsg.EndTxn.Int16(), t.EndTxn},
		{kmsg.WriteTxnMarkers.Int16(), t.WriteTxnMarkers},
		{kmsg.DescribeProducers.Int16(), t.DescribeProducers},
		{kmsg.DescribeTransactions.Int16(), t.DescribeTransactions},
		{kmsg.ListTransactions.Int16(), t.ListTransactions},
	}
}

// ask runs an operation on the shard for a transactional ID and responds with the result. If the
// operation needs a new producer ID, it runs again with one. An error for the whole request, or a
// success without a response, becomes the response that Kafka sends in this case. fenced is the
// first version of the API supporting the error PRODUCER_FENCED.
func (t *Transactions) ask(from txnRequest, id string, req kmsg.Request, fenced int16, op func(s *txn.Shard, now time.Time, call coordinator.Call, fresh kafka.ProducerID) coordinator.Result) *rpc.Pending {
	var resp kmsg.Response
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) {
		logRefusedProducer(r, id, schema.ErrorCode(resp))
		respond(r, resp)
	}}
	done := func(got kmsg.Response, err error) {
		resp = got
		if err != nil || got == nil {
			resp = schema.ErrorResponse(req, forOld(req.GetVersion(), fenced, t.Broker.recoverable(from, err)))
		}
		p.Complete()
	}
	run := func(fresh kafka.ProducerID, done func(kmsg.Response, error)) {
		t.Shards.Do(t.Shards.Partition(id), func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return op(s, now, call, fresh)
		}, done)
	}
	run(kafka.NoProducerID, func(got kmsg.Response, err error) {
		if !errors.Is(err, txn.ErrNeedProducerID) {
			done(got, err)
			return
		}
		t.Broker.ProducerID(func(fresh kafka.ProducerID, err error) {
			if err != nil {
				done(nil, err)
				return
			}
			run(fresh, done)
		})
	})
	return p
}

// forOld replaces an error that clients of old versions don't support.
func forOld(version, fenced int16, err error) error {
	if version < fenced && errors.Is(err, kerr.ProducerFenced) {
		return kerr.InvalidProducerEpoch
	}
	return err
}

// gather completes a Pending after a given number of results. finish runs then, or when the
// deadline has passed.
type gather struct {
	left atomic.Int64
	p    *rpc.Pending
}

func newGather(n int, finish func(r *rpc.Request, expired bool)) *gather {
	g := &gather{p: &rpc.Pending{Finish: finish}}
	g.left.Store(int64(n))
	if n == 0 {
		g.p.Complete()
	}
	return g
}

func (g *gather) done() {
	if g.left.Add(-1) == 0 {
		g.p.Complete()
	}
}
