package api

// EndTxn, versions 0 to 5 (KIP-98, 890). In version 5 and later, the response contains the
// producer's next epoch.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// EndTxn handles API 26.
func (t *Transactions) EndTxn(r *rpc.Request) *rpc.Pending {
	req := new(kmsg.EndTxnRequest)
	if !decodeKept(r, req) {
		return nil
	}
	switch {
	case !t.Broker.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, req.TransactionalID):
		return refuse(r, req, kerr.TransactionalIDAuthorizationFailed)
	case req.TransactionalID == "":
		return refuse(r, req, kerr.InvalidRequest)
	}
	return t.ask(txnRequestOf(r, req.ProducerID), req.TransactionalID, req, fencedTxn, func(s *txn.Shard, now time.Time, call coordinator.Call, fresh kafka.ProducerID) coordinator.Result {
		return s.End(now, call, req, fresh)
	})
}
