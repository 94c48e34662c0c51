package api

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestErrorsAfterPromotion(t *testing.T) {
	var software, clientID string
	f := func(key kmsg.Key, version int16, fromCoordinator, want error) {
		t.Helper()
		r := &rpc.Request{Key: int16(key), Version: version, ClientID: clientID, Conn: &rpc.Conn{Software: software}}
		if got := txnRequestOf(r, 1).afterPromotion(fromCoordinator); !errors.Is(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	abortable, mapping := kerr.TransactionAbortable, kerr.InvalidProducerIDMapping

	software, clientID = "apache-kafka-java", "bank-StreamThread-1-producer"
	f(kmsg.Produce, 12, abortable, kerr.InvalidProducerEpoch)
	f(kmsg.TxnOffsetCommit, 5, abortable, kerr.InvalidProducerEpoch)
	f(kmsg.EndTxn, 5, abortable, kerr.ProducerFenced)
	f(kmsg.Produce, 11, mapping, kerr.InvalidProducerEpoch)
	f(kmsg.AddPartitionsToTxn, 3, mapping, kerr.ProducerFenced)
	f(kmsg.AddOffsetsToTxn, 4, mapping, kerr.ProducerFenced)
	f(kmsg.EndTxn, 4, mapping, kerr.ProducerFenced)

	clientID = "producer-1"
	f(kmsg.Produce, 12, abortable, abortable)
	f(kmsg.EndTxn, 5, abortable, abortable)
	f(kmsg.Produce, 11, mapping, kerr.InvalidProducerEpoch)
	f(kmsg.AddPartitionsToTxn, 3, mapping, kerr.UnknownProducerID)
	f(kmsg.TxnOffsetCommit, 4, mapping, kerr.UnknownMemberID)
	f(kmsg.EndTxn, 4, mapping, abortable)
	f(kmsg.EndTxn, 3, mapping, mapping)
	f(kmsg.EndTxn, 3, txn.ErrMayHaveCommitted, kerr.ProducerFenced)

	software = "librdkafka"
	f(kmsg.AddPartitionsToTxn, 0, mapping, mapping)
	f(kmsg.TxnOffsetCommit, 3, mapping, kerr.UnknownMemberID)
	f(kmsg.EndTxn, 1, txn.ErrMayHaveCommitted, mapping)
}
