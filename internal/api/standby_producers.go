package api

// A transactional producer from before a promotion must not commit. Its coordinator answers
// TRANSACTION_ABORTABLE, or INVALID_PRODUCER_ID_MAPPING without transaction.version 2. But there is
// no error that all clients recover from, so the broker that has the connection translates it:
//
//   - Kafka Streams shuts down after an abortable error. When it is fenced, it drops its tasks and
//     their stores, and starts again from the committed offsets.
//   - Other Java applications end when they are fenced, and since 4.0 also after
//     INVALID_PRODUCER_ID_MAPPING.
//   - Flink goes on without a transaction's records if its commit fails with PRODUCER_FENCED or
//     UNKNOWN_PRODUCER_ID. Any other error fails the job.
//   - librdkafka and franz-go recover from the coordinator's errors, except in TxnOffsetCommit.
//
// The request fails in every case. So a client that is mistaken for another loses no guarantee.

import (
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// abortableEnd is the first version of EndTxn supporting the error TRANSACTION_ABORTABLE.
const abortableEnd = 4

// javaClient is the name that Kafka's own library gives in ApiVersions.
const javaClient = "apache-kafka-java"

// txnRequest says who has sent a request of a transaction. Unlike an rpc.Request, any goroutine may
// use it.
type txnRequest struct {
	key      kmsg.Key
	version  int16
	producer kafka.ProducerID
	java     bool
	streams  bool
}

func txnRequestOf(r *rpc.Request, producer kafka.ProducerID) txnRequest {
	java := r.Conn.Software == javaClient
	return txnRequest{
		key: kmsg.Key(r.Key), version: r.Version, producer: producer,
		java: java, streams: java && strings.Contains(r.ClientID, "-StreamThread-"),
	}
}

// recoverable translates the error for a producer from before a promotion. It returns other errors
// unchanged.
func (b *Broker) recoverable(q txnRequest, err error) error {
	mustAbort := errors.Is(err, kerr.TransactionAbortable) || errors.Is(err, kerr.InvalidProducerIDMapping)
	if !mustAbort || q.producer < 0 || q.producer >= pair.Of(b.Image()).Promotion.FirstProducerID {
		return err
	}
	return q.afterPromotion(err)
}

func (q txnRequest) afterPromotion(err error) error {
	switch {
	case q.streams && (q.key == kmsg.Produce || q.key == kmsg.TxnOffsetCommit):
		return kerr.InvalidProducerEpoch // PRODUCER_FENCED in these two APIs
	case q.streams:
		return kerr.ProducerFenced
	case errors.Is(err, kerr.TransactionAbortable):
		return err
	case q.key == kmsg.TxnOffsetCommit:
		return kerr.UnknownMemberID
	case q.java:
		return q.forJavaWithOldTransactions(err)
	}
	return err
}

// forJavaWithOldTransactions replaces INVALID_PRODUCER_ID_MAPPING.
func (q txnRequest) forJavaWithOldTransactions(err error) error {
	switch {
	case q.key == kmsg.Produce:
		return kerr.InvalidProducerEpoch
	case q.key != kmsg.EndTxn:
		return kerr.UnknownProducerID
	case errors.Is(err, txn.ErrMayHaveCommitted):
		// Flink repeats the commits of a checkpoint. With another error it could restore none.
		return kerr.ProducerFenced
	case q.version >= abortableEnd:
		return kerr.TransactionAbortable
	}
	return err
}
