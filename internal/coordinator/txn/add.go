package txn

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// Producer identifies the producer that adds partitions to a transaction.
type Producer struct {
	TransactionalID string
	ID              kafka.ProducerID
	Epoch           kafka.ProducerEpoch
}

// Add adds partitions to a producer's transaction. The first call starts the transaction, even
// without partitions. clientVersion is the transaction.version supported by the client (0 or 2).
// The response is nil.
func (s *Shard) Add(now time.Time, call coordinator.Call, p Producer, partitions []kafka.TopicPartition, clientVersion int16) coordinator.Result {
	return s.waitOnlyFor(p.TransactionalID, s.add(now, call, p, partitions, clientVersion))
}

func (s *Shard) add(now time.Time, call coordinator.Call, p Producer, partitions []kafka.TopicPartition, clientVersion int16) coordinator.Result {
	t := s.byID[p.TransactionalID]
	if s.stranded(t, p.ID, p.Epoch) {
		return coordinator.Refuse(call, mustAbort(clientVersion > 0))
	}
	if t == nil {
		return coordinator.Refuse(call, kerr.InvalidProducerIDMapping)
	}
	if t.preparing() {
		// Return this error even if the id or epoch is wrong because the producer may already have
		// new ones.
		return coordinator.Refuse(call, kerr.ConcurrentTransactions)
	}
	if err := p.check(t.value); err != nil {
		return coordinator.Refuse(call, err)
	}
	if t.state() == Ongoing && !slices.ContainsFunc(partitions, func(p kafka.TopicPartition) bool { return !contains(t.value.TransactionPartitions, p) }) {
		return coordinator.Answer(call, nil)
	}
	if clientVersion > 0 && s.version() < 1 {
		// Records of transaction.version 0 can't express that the client is a new one. Kafka
		// returns the same error, but then rejects all further requests for this transactional id.
		return coordinator.Refuse(call, kerr.UnsupportedVersion)
	}
	next := *t.value
	if t.state() != Ongoing || next.TransactionStartTimestampMs > now.UnixMilli() { // see startTimer
		next.TransactionStartTimestampMs = now.UnixMilli()
	}
	next.TransactionStatus, next.ClientTransactionVersion = int8(Ongoing), clientVersion
	next.TransactionPartitions, next.TransactionLastUpdateTimestampMs = union(next.TransactionPartitions, partitions), s.updateTime(now, t, &next)
	r := s.write(now, t, &next, t.lastEpoch)
	r.Replies = []coordinator.Reply{{To: call}}
	return r
}

func (p *Producer) check(v *schema.TransactionLogValue) error {
	switch {
	case v == nil || v.ProducerID != p.ID:
		return kerr.InvalidProducerIDMapping
	case v.ProducerEpoch != p.Epoch:
		return kerr.ProducerFenced
	case State(v.TransactionStatus).preparing():
		return kerr.ConcurrentTransactions
	}
	return nil
}

// Verify checks which partitions are part of a producer's transaction. The response is an
// *kmsg.AddPartitionsToTxnResponse with this transaction. It never waits: the committed state
// decides, and the partition's leader notices a marker that arrives in the meantime.
func (s *Shard) Verify(call coordinator.Call, p Producer, partitions []kafka.TopicPartition) coordinator.Result {
	if t := s.byID[p.TransactionalID]; t != nil && t.loadedEnd > s.highWatermark {
		// The record may have been acknowledged, or it may still get lost.
		return coordinator.RefuseAtOnce(call, kerr.ConcurrentTransactions)
	}
	if s.stranded(s.byID[p.TransactionalID], p.ID, p.Epoch) {
		return coordinator.RefuseAtOnce(call, kerr.InvalidProducerIDMapping)
	}
	v := s.committed(p.TransactionalID)
	if err := p.check(v); err != nil {
		return coordinator.RefuseAtOnce(call, err)
	}
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	resp.Transactions = []kmsg.AddPartitionsToTxnResponseTransaction{Added(p.TransactionalID, partitions, func(p kafka.TopicPartition) error {
		if !contains(v.TransactionPartitions, p) {
			return kerr.TransactionAbortable
		}
		return nil
	})}
	return coordinator.AnswerAtOnce(call, resp)
}

// Added creates the part of an AddPartitionsToTxn response for one transaction.
func Added(id string, partitions []kafka.TopicPartition, result func(kafka.TopicPartition) error) kmsg.AddPartitionsToTxnResponseTransaction {
	r := kmsg.NewAddPartitionsToTxnResponseTransaction()
	r.TransactionalID = id
	at := map[string]int{}
	for _, p := range partitions {
		i, ok := at[p.Topic]
		if !ok {
			i = len(r.Topics)
			at[p.Topic] = i
			t := kmsg.NewAddPartitionsToTxnResponseTransactionTopic()
			t.Topic = p.Topic
			r.Topics = append(r.Topics, t)
		}
		rp := kmsg.NewAddPartitionsToTxnResponseTransactionTopicPartition()
		rp.Partition, rp.ErrorCode = p.Partition, kerr.Code(result(p))
		r.Topics[i].Partitions = append(r.Topics[i].Partitions, rp)
	}
	return r
}
