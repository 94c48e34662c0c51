package sim

// This file has the applications of TestCut. They use the real coordinators.

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// The topics. Transactions write to the ledger, and to the compacted balances. A copier without
// transactions writes to the ledger and to the output. All groups commit for the input. Their
// progress is in the commits' metadata, because a promotion would lower an offset beyond its end.
const (
	ledger   = "ledger"
	balances = "balances"
	output   = "output"
	input    = "input"
)

var (
	inTransactions = []kafka.TopicPartition{{Topic: ledger}, {Topic: ledger, Partition: 1}, {Topic: balances}}
	copierOutput   = []kafka.TopicPartition{{Topic: ledger}, {Topic: output}}
)

func coordinatorOf(topic, name string) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: topic, Partition: kafka.CoordinatorPartition(name, coordinatorPartitions)}
}

// work is a transaction, or one step of the copier.
type work struct {
	name, by string
	wrote    []kafka.TopicPartition // one entry for each record, which has the name as its value
	// The commit has happened between these times, if at all. They are zero until then.
	asked, acknowledged time.Time
}

// cutClient is a client of one cluster.
type cutClient struct {
	*cutScript
	at      *side
	name    string // also that of its group, and the key of its records
	clients map[kafka.BrokerID]*client

	writesTo []kafka.TopicPartition // in its transactions
	modern   bool                   // it uses transaction.version 2
	producer kafka.ProducerID
	epoch    kafka.ProducerEpoch
	sequence map[kafka.TopicPartition]int32
}

func (s *cutScript) newClient(at *side, name string) *cutClient {
	return &cutClient{cutScript: s, at: at, name: name, clients: map[kafka.BrokerID]*client{}, writesTo: inTransactions, producer: kafka.NoProducerID}
}

// succeeds sends a request to a partition's leader. code finds the error code in the response.
func succeeds[R kmsg.Response](a *cutClient, p kafka.TopicPartition, req kmsg.Request, version int16, code func(R) int16) bool {
	for {
		leader := a.at.c.stateOf(p.Topic, p.Partition).Leader
		if leader == kafka.NoBroker {
			return false
		}
		if a.clients[leader] == nil {
			a.clients[leader] = a.at.c.node(leader).visitor()
		}
		resp, err := a.request(a.clients[leader], atMost{req, version}, 3*time.Second)
		if err != nil || code(resp.(R)) != kerr.ConcurrentTransactions.Code {
			return err == nil && code(resp.(R)) == 0
		}
		a.sleep(a.upTo(100 * time.Millisecond))
	}
}

// version returns that of a request, given the last one before transaction.version 2.
func (a *cutClient) version(old int16) int16 {
	if a.modern {
		return old + 1
	}
	return old
}

func (a *cutClient) coordinator() kafka.TopicPartition {
	return coordinatorOf(kafka.TransactionStateTopic, a.name)
}

func (a *cutClient) group() kafka.TopicPartition {
	return coordinatorOf(kafka.ConsumerOffsetsTopic, a.name)
}

func (a *cutClient) newWork(list *[]*work) *work {
	w := &work{name: fmt.Sprintf("<%s %d>", a.name, len(*list)), by: a.name}
	*list = append(*list, w)
	return w
}

// transact tries one transaction. After a failure, the next one begins with a new epoch.
func (a *cutClient) transact() {
	if a.paused || (a.producer == kafka.NoProducerID && !a.initialize()) {
		return
	}
	w, ok := a.newWork(&a.transactions), true
	for range 1 + a.rand.IntN(3) {
		p := a.writesTo[a.rand.IntN(len(a.writesTo))]
		ok = ok && a.addPartition(p) && a.produce(w, p)
	}
	ok = ok && a.addOffsets() && a.commitInTransaction(w) && a.end(w, !a.oneIn(6))
	a.Log("%s, producer %d/%d, wrote to %v: %v, acknowledged %v", w.name, a.producer, a.epoch, w.wrote, ok, !w.acknowledged.IsZero())
	if !ok {
		a.producer = kafka.NoProducerID
	}
}

func (a *cutClient) takeEpoch(id kafka.ProducerID, epoch kafka.ProducerEpoch) {
	a.producer, a.epoch, a.sequence = id, epoch, map[kafka.TopicPartition]int32{}
}

func (a *cutClient) initialize() bool {
	req := &kmsg.InitProducerIDRequest{TransactionalID: &a.name, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
	return succeeds(a, a.coordinator(), req, 5, func(r *kmsg.InitProducerIDResponse) int16 {
		a.takeEpoch(r.ProducerID, r.ProducerEpoch)
		return r.ErrorCode
	})
}

func (a *cutClient) addPartition(p kafka.TopicPartition) bool {
	req := &kmsg.AddPartitionsToTxnRequest{TransactionalID: a.name, ProducerID: a.producer, ProducerEpoch: a.epoch}
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.Topic, Partitions: []int32{p.Partition}}}
	return succeeds(a, a.coordinator(), req, 3, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

func (a *cutClient) addOffsets() bool {
	req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: a.name, ProducerID: a.producer, ProducerEpoch: a.epoch, Group: a.name}
	return succeeds(a, a.coordinator(), req, 3, func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode })
}

func (a *cutClient) produce(w *work, p kafka.TopicPartition) bool {
	req, o := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 2000}, recordtest.Plain()
	if a.producer != kafka.NoProducerID {
		o = record.DefaultBatchOptions(0)
		o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = a.producer, a.epoch, a.sequence[p], true
		req.TransactionID = &a.name
		a.sequence[p]++
	}
	w.wrote = append(w.wrote, p)
	req.Topics = toPartition(p.Topic, p.Partition, batchOf(o, a.Now.Add(-time.Hour), []byte(a.name), []byte(w.name)))
	return succeeds(a, p, req, a.version(11), func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

func (a *cutClient) commitInTransaction(w *work) bool {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = a.name, a.name, a.producer, a.epoch
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: input, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{LeaderEpoch: -1, Metadata: &w.name}}}}
	w.wrote = append(w.wrote, a.group())
	return succeeds(a, a.group(), req, a.version(4), func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

func (a *cutClient) end(w *work, commit bool) bool {
	if commit {
		w.asked = a.Now
	}
	req := &kmsg.EndTxnRequest{TransactionalID: a.name, ProducerID: a.producer, ProducerEpoch: a.epoch, Commit: commit}
	return succeeds(a, a.coordinator(), req, a.version(4), func(r *kmsg.EndTxnResponse) int16 {
		if r.ErrorCode == 0 && commit {
			w.acknowledged = a.Now
		}
		if r.ErrorCode == 0 && a.modern {
			a.takeEpoch(r.ProducerID, r.ProducerEpoch)
		}
		return r.ErrorCode
	})
}

// copyOne writes a record, and then commits, without a transaction.
func (a *cutClient) copyOne() {
	if a.paused {
		return
	}
	w := a.newWork(&a.copies)
	if !a.produce(w, copierOutput[a.rand.IntN(len(copierOutput))]) {
		return
	}
	w.asked = a.Now
	req := &kmsg.OffsetCommitRequest{Group: a.name, Generation: -1, RetentionTimeMillis: -1}
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: input, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1, Metadata: &w.name}}}}
	if succeeds(a, a.group(), req, 9, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }) {
		w.acknowledged = a.Now
	}
}

// lastCommit returns the name of the work that the application's group has committed last, or "".
func (a *cutClient) lastCommit() string { return *a.committed(input).Metadata }

// committed returns what the group has committed for a topic's first partition.
func (a *cutClient) committed(topic string) (p kmsg.OffsetFetchResponseGroupTopicPartition) {
	req := offsetsRequest(a.name, 0)
	req.Groups[0].Topics[0].Topic = topic
	a.until("the offset of "+a.name, func() bool {
		return succeeds(a, a.group(), req, 9, func(r *kmsg.OffsetFetchResponse) int16 {
			if g := r.Groups[0]; g.ErrorCode != 0 {
				return g.ErrorCode
			}
			p = r.Groups[0].Topics[0].Partitions[0]
			return p.ErrorCode
		})
	})
	return p
}
