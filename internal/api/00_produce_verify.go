package api

// Transaction verification (KIP-890). A partition accepts the first batch of a transaction only if
// the transaction coordinator confirms that the partition is part of that transaction; package
// storage explains why. For new clients (Produce version 12), the same request also adds the
// partition to the transaction.
//
// The coordinator's response must arrive before the append. Until then, the connection handles no
// other requests, because the producer's next batch must not overtake this one.

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// AskTransaction asks a transaction's coordinator whether partitions are part of the transaction or
// adds them to it. It calls done once, from any goroutine. The error is UNSUPPORTED_VERSION if the
// coordinator is too old for this request.
type AskTransaction func(t kmsg.AddPartitionsToTxnRequestTransaction, done func(kmsg.AddPartitionsToTxnResponseTransaction, error))

const (
	// abortableProduce is the first version of Produce supporting the error TRANSACTION_ABORTABLE.
	abortableProduce = 11
	// addingProduce is the first version of Produce that adds its partitions to the transaction.
	addingProduce = 12
	// The corresponding versions of TxnOffsetCommit.
	abortableOffsets, addingOffsets = 4, 5
)

// verification is a Produce request's verification by the transaction's coordinator.
type verification struct {
	question kmsg.AddPartitionsToTxnRequestTransaction
	parts    []verifiedPart
	began    time.Time

	answer kmsg.AddPartitionsToTxnResponseTransaction
	err    error
}

// verifiedPart is a partition that must be verified.
type verifiedPart struct {
	partition kafka.TopicPartition
	index     int // in produceCall.parts
	log       *storage.Log
	guard     producer.Guard
}

// verify contacts the coordinator if a request starts a transaction in any partition, or returns
// nil if no verification is necessary.
func (c *produceCall) verify(r *rpc.Request) *rpc.Pending {
	if !c.HasTransactionalID || !c.broker.verifies(r.Version >= addingProduce) {
		return nil
	}
	v := &verification{began: r.Now}
	c.beginVerification(r, v)
	if len(v.parts) == 0 {
		return nil
	}
	c.keepRecords(r)
	return c.ask(v)
}

// verifies reports whether a write in a transaction needs the coordinator. It always does if the
// write also adds its partition to the transaction.
func (b *Broker) verifies(adds bool) bool {
	return adds || b.Config().TransactionPartitionVerificationEnable()
}

// beginVerification finds the partitions that need to be verified. It denies appends to partitions
// this broker doesn't lead. Otherwise, if the broker became the leader before the append, the
// append would fail with INVALID_TXN_STATE, which producers don't retry.
func (c *produceCall) beginVerification(r *rpc.Request, v *verification) {
	q := &v.question
	q.Default()
	q.TransactionalID, q.VerifyOnly = schema.Text(c.TransactionalID), r.Version < addingProduce
	v.parts = v.parts[:0]
	for i := range c.parts {
		p := &c.parts[i]
		batch, _, err := record.Next(p.Records)
		if err != nil || batch == nil || !batch.Transactional() || !batch.HasProducerID() {
			continue
		}
		p.unverified = p.err
		if p.err != nil {
			continue
		}
		if leads, _ := p.replica.Leads(); !leads {
			p.unverified = kerr.NotLeaderOrFollower
			continue
		}
		p.unverified = p.replica.CheckRestored()
		if p.unverified != nil {
			continue // a late marker would discard the verification
		}
		log := p.replica.Log()
		guard, err := log.BeginVerification(r.Now, batch.ProducerID(), batch.ProducerEpoch(), batch.BaseSequence(), !q.VerifyOnly)
		p.unverified = err
		if err != nil || guard == 0 {
			continue
		}
		tp := p.replica.Partition()
		q.ProducerID, q.ProducerEpoch = batch.ProducerID(), batch.ProducerEpoch()
		v.parts = append(v.parts, verifiedPart{tp, i, log, guard})
		at := slices.IndexFunc(q.Topics, func(t kmsg.AddPartitionsToTxnRequestTransactionTopic) bool { return t.Topic == tp.Topic })
		if at < 0 {
			at = len(q.Topics)
			q.Topics = append(q.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: tp.Topic})
		}
		q.Topics[at].Partitions = append(q.Topics[at].Partitions, tp.Partition)
	}
}

func (c *produceCall) ask(v *verification) *rpc.Pending {
	p := &rpc.Pending{Resume: func(r *rpc.Request, _ bool) *rpc.Pending { return c.verified(r, v) }}
	c.broker.AskTransaction(v.question, func(answer kmsg.AddPartitionsToTxnResponseTransaction, err error) {
		v.answer, v.err = answer, err
		p.Complete()
	})
	return p
}

// verified resumes the request after the coordinator has responded. If the coordinator is still
// completing the producer's previous transaction, verified retries a few times because resending
// all records would cost the producer more.
func (c *produceCall) verified(r *rpc.Request, v *verification) *rpc.Pending {
	causesOf(r).log(v.err)
	errs := v.results(r.Version)
	conf := c.broker.Config()
	if r.Version >= addingProduce && slices.Contains(errs, error(kerr.ConcurrentTransactions)) &&
		r.Now.Sub(v.began) < min(conf.AddPartitionsToTxnRetryBackoffMax(), c.broker.Limits.RequestTimeout) {
		return &rpc.Pending{
			Deadline: r.Now.Add(conf.AddPartitionsToTxnRetryBackoff()),
			Resume: func(r *rpc.Request, _ bool) *rpc.Pending {
				c.findReplicas(r)
				c.authorize(r)
				c.beginVerification(r, v)
				if len(v.parts) == 0 {
					return c.produce(r)
				}
				return c.ask(v)
			},
		}
	}
	c.countVerification(r, v, errs)
	for i, part := range v.parts {
		err := errs[i]
		if err == nil {
			part.log.Verified(v.question.ProducerID, v.question.ProducerEpoch, part.guard)
		} else {
			err = c.broker.recoverable(txnRequestOf(r, v.question.ProducerID), err)
		}
		c.parts[part.index].unverified = err
	}
	c.findReplicas(r)
	c.authorize(r)
	return c.produce(r)
}

// results returns an error for each of v.parts, or nil.
func (v *verification) results(version int16) []error {
	errs := make([]error, len(v.parts))
	codes := codesOf(&v.answer)
	for i, part := range v.parts {
		errs[i] = forProducer(answered(codes, v.err, part.partition, version < abortableProduce), version < addingProduce)
	}
	return errs
}

// codesOf returns the coordinator's error code for each partition.
func codesOf(a *kmsg.AddPartitionsToTxnResponseTransaction) map[kafka.TopicPartition]int16 {
	codes := map[kafka.TopicPartition]int16{}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			codes[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.ErrorCode
		}
	}
	return codes
}

// answered returns the coordinator's result for a partition as an error for the client. old is set
// if the client doesn't support TRANSACTION_ABORTABLE.
func answered(codes map[kafka.TopicPartition]int16, err error, p kafka.TopicPartition, old bool) error {
	if errors.Is(err, kerr.UnsupportedVersion) {
		return nil // the coordinator is too old for verification
	}
	if code, ok := codes[p]; ok {
		err = kerr.ForCode(code)
	}
	switch {
	case errors.Is(err, kerr.ProducerFenced):
		return kerr.InvalidProducerEpoch
	case errors.Is(err, kerr.TransactionAbortable) && old:
		return kerr.InvalidTxnState
	}
	return err
}

// forProducer translates a coordinator error into one that producers handle correctly.
func forProducer(err error, verifyOnly bool) error {
	switch kerr.Code(err) {
	case kerr.InvalidTxnState.Code:
		return explained{kerr.InvalidTxnState.With("Partition was not added to the transaction")}
	case kerr.ConcurrentTransactions.Code:
		if !verifyOnly {
			return err
		}
	case kerr.NetworkException.Code, kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code:
	case kerr.OperationNotAttempted.Code:
		// The coordinator doesn't know another topic of the request yet. Kafka passes this code on,
		// and producers don't retry after it.
	default:
		return err
	}
	// This error doesn't make clients look for another leader.
	var k *kerr.Error
	errors.As(err, &k)
	return explained{kerr.NotEnoughReplicas.With("Unable to verify the partition has been added to the transaction. Underlying error: %s", k.Name)}
}

// verifyOffsets verifies a transaction that commits a group's offsets. It then calls next to resume
// the request, with an error if the transaction isn't verified.
func (b *Broker) verifyOffsets(r *rpc.Request, req *kmsg.TxnOffsetCommitRequest, partition int32, next func(error) *rpc.Pending) *rpc.Pending {
	adds := r.Version >= addingOffsets
	if !b.verifies(adds) {
		return next(nil)
	}
	rep, err := b.Replicas().Lookup(kafka.ConsumerOffsetsTopic, partition)
	if err != nil {
		return next(nil) // the shard isn't here either, and will report that itself
	}
	log := rep.Log()
	guard, err := log.BeginVerification(r.Now, req.ProducerID, req.ProducerEpoch, kafka.NoSequence, adds)
	if err != nil || guard == 0 {
		return next(err)
	}
	q := kmsg.NewAddPartitionsToTxnRequestTransaction()
	q.TransactionalID, q.ProducerID, q.ProducerEpoch, q.VerifyOnly = req.TransactionalID, req.ProducerID, req.ProducerEpoch, !adds
	q.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: kafka.ConsumerOffsetsTopic, Partitions: []int32{partition}}}
	var failed error
	p := &rpc.Pending{Resume: func(*rpc.Request, bool) *rpc.Pending {
		if failed == nil {
			log.Verified(req.ProducerID, req.ProducerEpoch, guard)
		}
		return next(failed)
	}}
	causes := causesOf(r)
	b.AskTransaction(q, func(answer kmsg.AddPartitionsToTxnResponseTransaction, err error) {
		failed = answered(codesOf(&answer), err, rep.Partition(), req.Version < abortableOffsets)
		if errors.Is(failed, kerr.NetworkException) {
			causes.log(failed)
			failed = kerr.CoordinatorLoadInProgress // old clients don't retry after the other error
		}
		p.Complete()
	})
	return p
}
