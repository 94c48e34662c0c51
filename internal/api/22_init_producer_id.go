package api

// InitProducerId, versions 0 to 5 (KIP-98, 360) and the unstable version 6 (KIP-939). It assigns an
// ID and epoch to a producer. Only transactional producers need a coordinator for this, which they
// find with FindCoordinator first.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// fencedInit is the first version of InitProducerId supporting the error PRODUCER_FENCED.
const fencedInit = 4

// InitProducerID handles API 22.
func (t *Transactions) InitProducerID(r *rpc.Request) *rpc.Pending {
	req := new(schema.InitProducerIDRequest)
	if !decodeKept(r, req) {
		return nil
	}
	b := t.Broker
	id := req.TransactionalID
	switch {
	case id != nil && !b.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, *id):
		return refuse(r, req, kerr.TransactionalIDAuthorizationFailed)
	case id != nil && req.Enable2PC && !b.may(r, auth.TwoPhaseCommit, kmsg.ACLResourceTypeTransactionalId, *id):
		return refuse(r, req, kerr.TransactionalIDAuthorizationFailed)
	case id == nil && !b.mayProduce(r):
		return refuse(r, req, kerr.ClusterAuthorizationFailed)
	case (req.ProducerID == kafka.NoProducerID) != (req.ProducerEpoch == kafka.NoProducerEpoch):
		return refuse(r, req, kerr.InvalidRequest)
	case id != nil && *id == "":
		return refuse(r, req, kerr.InvalidRequest)
	}
	if id != nil {
		return t.ask(txnRequestOf(r, req.ProducerID), *id, req, fencedInit, func(s *txn.Shard, now time.Time, call coordinator.Call, fresh kafka.ProducerID) coordinator.Result {
			return s.InitProducerID(now, call, req, fresh)
		})
	}
	return b.newProducer(req, causesOf(r))
}

// mayProduce reports whether the client may be an idempotent producer. The permission to write to
// any one topic is enough (KIP-679).
func (b *Broker) mayProduce(r *rpc.Request) bool {
	return b.Authorize.quietly(r, kmsg.ACLOperationIdempotentWrite, kmsg.ACLResourceTypeCluster, clusterName) ||
		b.Authorize(r.Conn, auth.Action{Operation: kmsg.ACLOperationWrite, Type: kmsg.ACLResourceTypeTopic, AnyName: true})
}

// newProducer handles a producer without a transactional ID. It has no state to resume from, so it
// always gets a new ID (KIP-360).
func (b *Broker) newProducer(req *schema.InitProducerIDRequest, causes causes) *rpc.Pending {
	resp := schema.ErrorResponse(req, nil).(*schema.InitProducerIDResponse)
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { respond(r, resp) }}
	b.ProducerID(func(id kafka.ProducerID, err error) {
		causes.log(err)
		resp.ErrorCode = kerr.Code(err)
		if err == nil {
			resp.ProducerID, resp.ProducerEpoch = id, 0
		}
		p.Complete()
	})
	return p
}
