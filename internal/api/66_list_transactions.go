package api

// ListTransactions, versions 0 to 2 (KIP-664, 994, 1152). It lists the transactional IDs that this
// broker coordinates.

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ListTransactions handles API 66.
func (t *Transactions) ListTransactions(r *rpc.Request) *rpc.Pending {
	req := new(kmsg.ListTransactionsRequest)
	if !decodeKept(r, req) {
		return nil
	}
	filter, unknown, err := txn.NewFilter(req)
	if err != nil {
		return refuse(r, req, err)
	}
	led := t.Shards.Led()
	lists := make([][]kmsg.ListTransactionsResponseTransactionState, len(led))
	errs := make([]error, len(led))
	g := newGather(len(led), func(r *rpc.Request, _ bool) {
		resp := kmsg.NewPtrListTransactionsResponse()
		for _, err := range errs {
			if err != nil && !errors.Is(err, kerr.NotCoordinator) {
				respond(r, &kmsg.ListTransactionsResponse{ErrorCode: kerr.Code(err)})
				return
			}
		}
		resp.UnknownStateFilters = unknown
		resp.TransactionStates = slices.DeleteFunc(slices.Concat(lists...), func(s kmsg.ListTransactionsResponseTransactionState) bool {
			return !t.Broker.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId, s.TransactionalID)
		})
		respond(r, resp)
	})
	for i, partition := range led {
		t.Shards.Do(partition, func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.List(now, call, &filter)
		}, func(resp kmsg.Response, err error) {
			errs[i] = err
			if err == nil {
				lists[i] = resp.(*kmsg.ListTransactionsResponse).TransactionStates
			}
			g.done()
		})
	}
	return g.p
}
