package api

// DescribeTransactions, version 0 (KIP-664). On request, each state also has the coordinator's last
// decision, from which a lost marker can be written again.

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DescribeTransactions handles API 65.
func (t *Transactions) DescribeTransactions(r *rpc.Request) *rpc.Pending {
	req := new(kmsg.DescribeTransactionsRequest)
	if !decodeKept(r, req) {
		return nil
	}
	b := t.Broker
	states := make([]kmsg.DescribeTransactionsResponseTransactionState, len(req.TransactionalIDs))
	decisions := make([]*extension.Decision, len(states))
	wantsDecisions := extension.LastDecision.IsSet(&req.UnknownTags)
	g := newGather(len(states), func(r *rpc.Request, _ bool) {
		resp := kmsg.NewPtrDescribeTransactionsResponse()
		hidden := func(topic string) bool { return !b.may(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, topic) }
		for i := range states {
			states[i].Topics = slices.DeleteFunc(states[i].Topics, func(in kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return hidden(in.Topic)
			})
			if d := decisions[i]; d != nil {
				for _, topic := range slices.Sorted(maps.Keys(d.Partitions)) {
					if hidden(topic) {
						delete(d.Partitions, topic)
					}
				}
				extension.LastDecision.SetJSON(&states[i].UnknownTags, d)
			}
		}
		resp.TransactionStates = states
		respond(r, resp)
	})
	for i, id := range req.TransactionalIDs {
		done := func(resp kmsg.Response, err error) {
			if err != nil {
				states[i].TransactionalID, states[i].ErrorCode = id, kerr.Code(err)
			} else {
				states[i] = resp.(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
			}
			g.done()
		}
		switch {
		case !b.may(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId, id):
			done(nil, kerr.TransactionalIDAuthorizationFailed)
		case id == "":
			done(nil, kerr.InvalidRequest)
		default:
			t.Shards.Do(t.Shards.Partition(id), func(s *txn.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
				if wantsDecisions {
					decisions[i] = s.LastDecision(id)
				}
				return s.Describe(call, id)
			}, done)
		}
	}
	return g.p
}
