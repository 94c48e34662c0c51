package api

// AddOffsetsToTxn, versions 0 to 4 (KIP-98). Old clients send it before they commit a group's
// offsets in a transaction. It adds the group's partition of __consumer_offsets to the transaction.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// AddOffsetsToTxn handles API 25.
func (t *Transactions) AddOffsetsToTxn(r *rpc.Request) *rpc.Pending {
	req := new(kmsg.AddOffsetsToTxnRequest)
	if !decodeKept(r, req) {
		return nil
	}
	switch {
	case !t.Broker.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, req.TransactionalID):
		return refuse(r, req, kerr.TransactionalIDAuthorizationFailed)
	case !t.Broker.may(r, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, req.Group):
		return refuse(r, req, kerr.GroupAuthorizationFailed)
	case req.TransactionalID == "":
		return refuse(r, req, kerr.InvalidRequest)
	}
	who := txn.Producer{TransactionalID: req.TransactionalID, ID: req.ProducerID, Epoch: req.ProducerEpoch}
	offsets := []kafka.TopicPartition{{Topic: kafka.ConsumerOffsetsTopic, Partition: t.Groups.Partition(req.Group)}}
	p := t.ask(txnRequestOf(r, req.ProducerID), req.TransactionalID, req, fencedTxn, func(s *txn.Shard, now time.Time, call coordinator.Call, _ kafka.ProducerID) coordinator.Result {
		return s.Add(now, call, who, offsets, 0)
	})
	t.Broker.wakeLibrdkafka(r, req, p)
	return p
}
