package unclean

// A new leader may have the records of a transaction but not its end marker. The coordinator has
// finished that transaction and never sends the marker again, so read_committed consumers would
// wait forever. For each transaction that is open on the new leader, a Repair takes these steps:
//
//  1. Find its transactional id, and the coordinator of that id.
//  2. Ask the coordinator. If it still has the transaction, it will write the marker itself.
//  3. Ask the leader again, because the transaction may have ended normally before step 2.
//  4. Write an abort marker with the transaction's own producer epoch. The leader refuses it if the
//     producer has written with a newer epoch since.
//
// A Repair never commits. The coordinator knows only the outcome of the producer's latest
// transaction, and nothing proves that this is the same one. Nor does a Repair abort without the
// coordinator's answer: the transaction may be alive, and only hidden by ACLs or an outage.

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Repair aborts the transactions that have lost their end marker.
type Repair struct {
	Task
	// Leader returns a partition's current leader, or -1.
	Leader func(kafka.TopicPartition) kafka.BrokerID
	// Brokers returns the brokers that are not fenced.
	Brokers func() []kafka.BrokerID
	// Aborted is called for each transaction that the Repair has aborted.
	Aborted func(Transaction)

	all []*Transaction
}

// Transaction is a transaction that was open in a partition.
type Transaction struct {
	Partition       kafka.TopicPartition
	Producer        kafka.ProducerID // -1 stands for all transactions of the partition
	FirstOffset     kafka.Offset
	TransactionalID string // empty until it is found
	Err             error  // why the transaction is not settled; nil once it is
}

type producer = kmsg.DescribeProducersResponseTopicPartitionActiveProducer

var (
	errUnknownProducer = errors.New("no coordinator lists this producer: it is offline, the id has expired, or ACLs hide it")
	errUndecided       = errors.New("the coordinator may still end the transaction")
)

// Add adds a partition. It must be called before Start.
func (r *Repair) Add(p kafka.TopicPartition) {
	t := &Transaction{Partition: p, Producer: kafka.NoProducerID, FirstOffset: kafka.NoOffset, Err: errNoAnswer}
	r.all = append(r.all, t)
	r.at(time.Time{}, func() { r.check(t) })
}

// MissingMarkers returns the transactions that may still lack their marker.
func (r *Repair) MissingMarkers() (left []Transaction) {
	for _, t := range r.all {
		if t.Err != nil {
			left = append(left, *t)
		}
	}
	return left
}

// failed starts over after a pause. No step is repeated alone, because its evidence would be old.
func (r *Repair) failed(t *Transaction, errs ...error) {
	if t.Err = cmp.Or(cmp.Or(errs...), errNoAnswer); !permanent(t.Err) {
		r.retry(func() { r.check(t) })
	}
}

// check is the first step, for one transaction or for a whole partition.
func (r *Repair) check(t *Transaction) {
	r.askLeader(t, func(leader kafka.BrokerID, open []producer) {
		if t.Producer != kafka.NoProducerID {
			r.findID(t, leader, open[0])
			return
		}
		t.Err = nil
		for _, p := range open {
			one := &Transaction{Partition: t.Partition, Producer: p.ProducerID, FirstOffset: p.CurrentTxnStartOffset, Err: errNoAnswer}
			r.all = append(r.all, one)
			r.findID(one, leader, p)
		}
	})
}

// askLeader calls then with the open transactions that t stands for. Without any, t is settled.
func (r *Repair) askLeader(t *Transaction, then func(leader kafka.BrokerID, open []producer)) {
	leader := r.Leader(t.Partition)
	if leader == kafka.NoBroker {
		r.failed(t, kerr.LeaderNotAvailable)
		return
	}
	// Followers answer DescribeProducers too, so first check that the broker has become the leader.
	leads := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic:      t.Partition.Topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: t.Partition.Partition, CurrentLeaderEpoch: -1, Timestamp: earliest}},
	}}}
	ask(&r.Task, leader, leads, func(resp *kmsg.ListOffsetsResponse, err error) {
		if p := first(resp.Topics).Partitions; len(p) == 0 || p[0].ErrorCode != 0 {
			r.failed(t, err, kerr.ForCode(first(p).ErrorCode))
			return
		}
		askOpen(&r.Task, leader, t.Partition, func(open []producer, err error) {
			open = slices.DeleteFunc(open, func(p producer) bool {
				return t.Producer != kafka.NoProducerID && (p.ProducerID != t.Producer || p.CurrentTxnStartOffset != t.FirstOffset)
			})
			switch {
			case err != nil:
				r.failed(t, err)
			case len(open) == 0:
				t.Err = nil
			default:
				then(leader, open)
			}
		})
	})
}

// askOpen asks a replica for the producers that have an open transaction.
func askOpen(t *Task, to kafka.BrokerID, of kafka.TopicPartition, then func([]producer, error)) {
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: of.Topic, Partitions: []int32{of.Partition}}}}
	ask(t, to, req, func(resp *kmsg.DescribeProducersResponse, err error) {
		p := first(resp.Topics).Partitions
		if len(p) == 0 {
			then(nil, cmp.Or(err, errNoAnswer))
			return
		}
		then(slices.DeleteFunc(p[0].ActiveProducers, func(p producer) bool { return p.CurrentTxnStartOffset < 0 }), kerr.ForCode(p[0].ErrorCode))
	})
}

// findID asks all brokers for a producer's transactional id, and continues with the first match.
func (r *Repair) findID(t *Transaction, leader kafka.BrokerID, p producer) {
	if t.TransactionalID != "" {
		r.askCoordinator(t, leader, p)
		return
	}
	brokers := r.Brokers()
	left := len(brokers)
	for _, id := range brokers {
		req := &kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{t.Producer}, DurationFilterMillis: -1}
		ask(&r.Task, id, req, func(resp *kmsg.ListTransactionsResponse, _ error) {
			switch left--; {
			case t.TransactionalID != "":
			case len(resp.TransactionStates) > 0:
				t.TransactionalID = resp.TransactionStates[0].TransactionalID
				r.askCoordinator(t, leader, p)
			case left == 0:
				r.failed(t, errUnknownProducer)
			}
		})
	}
}

// askCoordinator looks the coordinator up, because the broker that listed the id may be a former
// one.
func (r *Repair) askCoordinator(t *Transaction, leader kafka.BrokerID, p producer) {
	ids := []string{t.TransactionalID}
	ask(&r.Task, leader, &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKeys: ids}, func(resp *kmsg.FindCoordinatorResponse, err error) {
		c := first(resp.Coordinators)
		if len(resp.Coordinators) == 0 || c.ErrorCode != 0 {
			r.failed(t, err, kerr.ForCode(c.ErrorCode))
			return
		}
		ask(&r.Task, kafka.BrokerID(c.NodeID), &kmsg.DescribeTransactionsRequest{TransactionalIDs: ids}, func(resp *kmsg.DescribeTransactionsResponse, err error) {
			s := first(resp.TransactionStates)
			included := slices.ContainsFunc(s.Topics, func(in kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return in.Topic == t.Partition.Topic && slices.Contains(in.Partitions, t.Partition.Partition)
			})
			switch epoch := int32(s.ProducerEpoch); {
			case len(resp.TransactionStates) == 0 || s.ErrorCode != 0:
				r.failed(t, err, kerr.ForCode(s.ErrorCode))
			case s.ProducerID != t.Producer:
				r.failed(t, errUnknownProducer)
			case epoch < p.ProducerEpoch, included && s.State != "Ongoing":
				r.failed(t, errUndecided)
			case included && epoch == p.ProducerEpoch:
				t.Err = nil // the transaction is alive
			default:
				r.abort(t, p)
			}
		})
	})
}

// abort writes the marker, unless the producer has written since it was in the state p.
func (r *Repair) abort(t *Transaction, p producer) {
	r.askLeader(t, func(leader kafka.BrokerID, open []producer) {
		if open[0].ProducerEpoch != p.ProducerEpoch || open[0].LastSequence != p.LastSequence {
			r.failed(t, errUndecided)
			return
		}
		req := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: p.ProducerID, ProducerEpoch: int16(p.ProducerEpoch), CoordinatorEpoch: max(p.CoordinatorEpoch, 0),
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.Partition.Topic, Partitions: []int32{t.Partition.Partition}}},
		}}}
		ask(&r.Task, leader, req, func(resp *kmsg.WriteTxnMarkersResponse, err error) {
			if p := first(first(resp.Markers).Topics).Partitions; len(p) == 0 || p[0].ErrorCode != 0 {
				r.failed(t, err, kerr.ForCode(first(p).ErrorCode))
				return
			}
			t.Err = nil
			r.Aborted(*t)
		})
	})
}

// first returns the first element, or the zero value.
func first[T any](list []T) (v T) {
	if len(list) > 0 {
		return list[0]
	}
	return v
}
