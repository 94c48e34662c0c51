package api

// AddPartitionsToTxn, versions 0 to 5 (KIP-98, 890). Up to version 3, it is sent by clients before
// they write to a partition. Later versions are sent by brokers, which add the partition on behalf
// of new clients and check that old clients have added it themselves.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

const (
	// fromBrokers is the first version of AddPartitionsToTxn sent by brokers.
	fromBrokers = 4
	// fencedTxn is the first version of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn supporting
	// the error PRODUCER_FENCED.
	fencedTxn = 2
)

// AddPartitionsToTxn handles API 24.
func (t *Transactions) AddPartitionsToTxn(r *rpc.Request) *rpc.Pending {
	req := new(kmsg.AddPartitionsToTxnRequest)
	if !decodeKept(r, req) {
		return nil
	}
	if req.Version >= fromBrokers && !t.Broker.may(r, kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster, clusterName) {
		return refuse(r, req, kerr.ClusterAuthorizationFailed)
	}
	all := req.Transactions
	if req.Version < fromBrokers {
		one := kmsg.NewAddPartitionsToTxnRequestTransaction()
		one.TransactionalID, one.ProducerID, one.ProducerEpoch = req.TransactionalID, req.ProducerID, req.ProducerEpoch
		for _, in := range req.Topics {
			one.Topics = append(one.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: in.Topic, Partitions: in.Partitions})
		}
		all = []kmsg.AddPartitionsToTxnRequestTransaction{one}
	}
	results := make([]kmsg.AddPartitionsToTxnResponseTransaction, len(all))
	g := newGather(len(all), func(r *rpc.Request, _ bool) {
		resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
		if req.Version >= fromBrokers {
			resp.Transactions = results
		} else {
			for _, in := range results[0].Topics {
				out := kmsg.NewAddPartitionsToTxnResponseTopic()
				out.Topic = in.Topic
				for _, p := range in.Partitions {
					out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode})
				}
				resp.Topics = append(resp.Topics, out)
			}
		}
		respond(r, resp)
	})
	for i := range all {
		t.addPartitions(r, &all[i], func(result kmsg.AddPartitionsToTxnResponseTransaction) {
			results[i] = result
			g.done()
		})
	}
	return g.p
}

// addPartitions handles one transaction of a request.
func (t *Transactions) addPartitions(r *rpc.Request, q *kmsg.AddPartitionsToTxnRequestTransaction, done func(kmsg.AddPartitionsToTxnResponseTransaction)) {
	var partitions []kafka.TopicPartition
	for _, in := range q.Topics {
		for _, p := range in.Partitions {
			partitions = append(partitions, kafka.TopicPartition{Topic: in.Topic, Partition: p})
		}
	}
	version, from := r.Version, txnRequestOf(r, q.ProducerID)
	same := func(err error) {
		err = forOld(version, fencedTxn, err)
		done(txn.Added(q.TransactionalID, partitions, func(kafka.TopicPartition) error { return err }))
	}
	if version < fromBrokers && !t.Broker.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, q.TransactionalID) {
		same(kerr.TransactionalIDAuthorizationFailed)
		return
	}
	refused := map[kafka.TopicPartition]error{}
	image := t.Broker.Image()
	for _, p := range partitions {
		topic := image.Topic(p.Topic)
		switch {
		case version < fromBrokers && (kafka.IsInternalTopic(p.Topic) || !t.Broker.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, p.Topic)):
			refused[p] = kerr.TopicAuthorizationFailed
		case topic == nil || !topic.Has(p.Partition) || !takesMarkers(p.Topic):
			refused[p] = kerr.UnknownTopicOrPartition
		}
	}
	if len(refused) > 0 {
		// No partition is added in this case.
		done(txn.Added(q.TransactionalID, partitions, func(p kafka.TopicPartition) error {
			if err := refused[p]; err != nil {
				return err
			}
			return kerr.OperationNotAttempted
		}))
		return
	}
	if q.TransactionalID == "" {
		same(kerr.InvalidRequest)
		return
	}
	who := txn.Producer{TransactionalID: q.TransactionalID, ID: q.ProducerID, Epoch: q.ProducerEpoch}
	t.Shards.Do(t.Shards.Partition(q.TransactionalID), func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		switch {
		case q.VerifyOnly:
			return s.Verify(call, who, partitions)
		case version >= fromBrokers:
			return s.Add(now, call, who, partitions, 2)
		}
		return s.Add(now, call, who, partitions, 0)
	}, func(resp kmsg.Response, err error) {
		if verified, ok := resp.(*kmsg.AddPartitionsToTxnResponse); ok && err == nil {
			done(verified.Transactions[0])
			return
		}
		if version < fromBrokers {
			err = t.Broker.recoverable(from, err)
		}
		same(err)
	})
}
