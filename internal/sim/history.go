package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/history"
)

// recorder records the operations of producers and readers. At the end of a run, package history
// searches them for anomalies, as it does for real clusters. A nil recorder does nothing.
type recorder struct {
	w       *World
	ops     []*history.Op
	clients int
}

// client returns the number of a new client.
func (r *recorder) client() int {
	if r == nil {
		return 0
	}
	r.clients++
	return r.clients
}

func (r *recorder) begin(op history.Op) *history.Op {
	if r == nil {
		return nil
	}
	op.ID, op.Begin = len(r.ops)+1, r.w.Now.UnixNano()
	r.ops = append(r.ops, &op)
	return &op
}

// send records the start of a client's send. txn is 0 outside of transactions.
func (r *recorder) send(client, txn int, partition int32, id uint64) *history.Op {
	return r.begin(history.Op{Client: client, Txn: txn, Kind: history.Send,
		Records: []history.Record{{Partition: history.Partition{Topic: topicName, Partition: partition}, Offset: -1, Value: int64(id)}}})
}

// sent records that a record was acknowledged.
func (r *recorder) sent(op *history.Op, offset kafka.Offset) {
	if r != nil {
		op.Records[0].Offset = offset
		r.done(op)
	}
}

// done records that an operation has succeeded.
func (r *recorder) done(op *history.Op) {
	if r != nil {
		op.Result, op.End = history.OK, r.w.Now.UnixNano()
	}
}

// reader consumes all partitions with isolation.level=read_committed, from any broker that believes
// it leads.
type reader struct {
	app
	client int
	next   map[int32]kafka.Offset
}

func (d *partitions) startReader() {
	d.recorder = &recorder{w: d.c.w}
	r := &reader{app: d.newApp(outside + 60), client: d.recorder.client(), next: map[int32]kafka.Offset{}}
	r.inFlight = 1
	d.c.w.After(4*time.Second, r.poll)
}

func (r *reader) poll() {
	w := r.d.c.w
	w.After(time.Duration(50+w.Rand("reader").IntN(300))*time.Millisecond, r.poll)
	partition := int32(w.Rand("reader").IntN(r.d.cfg.Partitions))
	n := r.d.leader(partition)
	if n == nil {
		return
	}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.IsolationLevel, req.SessionEpoch = 1<<20, 1, -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, r.next[partition], r.d.cfg.PartitionBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topicName, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	k := r.to(n.id)
	op := r.d.recorder.begin(history.Op{Client: r.client, Kind: history.Poll})
	k.request(atMost{req, 11}, 4, 2*time.Second, func(m kmsg.Response, err error) {
		if err != nil || r.next[partition] != p.FetchOffset {
			return
		}
		resp := m.(*kmsg.FetchResponse)
		if len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			return
		}
		r.take(partition, &resp.Topics[0].Partitions[0], op)
	})
}

// take reads the batches of a response like a consumer, skipping the records of the aborted
// transactions listed in it.
func (r *reader) take(partition int32, p *kmsg.FetchResponseTopicPartition, op *history.Op) {
	aborted := slices.Clone(p.AbortedTransactions)
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	hidden := map[kafka.ProducerID]bool{}
	for rest := p.RecordBatches; ; {
		b, more, err := record.Next(rest)
		if err != nil {
			r.d.c.w.Fail("X1", "reader: partition %d at offset %d: %v", partition, r.next[partition], err)
		}
		if err != nil || b == nil {
			break
		}
		rest = more
		for len(aborted) > 0 && aborted[0].FirstOffset <= b.LastOffset() {
			hidden[aborted[0].ProducerID] = true
			aborted = aborted[1:]
		}
		switch {
		case b.Control():
			delete(hidden, b.ProducerID())
		case b.Transactional() && hidden[b.ProducerID()]:
		default:
			op.Records = append(op.Records, values(partition, b, r.next[partition])...)
		}
		r.next[partition] = b.NextOffset()
	}
	r.d.recorder.done(op)
	r.d.c.Stats["records read"] += len(op.Records)
}

// values returns the records of a batch from an offset onward.
func values(partition int32, b record.Batch, from kafka.Offset) (out []history.Record) {
	for rec, err := range b.All() {
		if err == nil && rec.Offset >= from {
			out = append(out, history.Record{
				Partition: history.Partition{Topic: topicName, Partition: partition}, Offset: rec.Offset, Value: int64(binary.BigEndian.Uint64(rec.Value)),
			})
		}
	}
	return out
}

// anomalies checks the history at the end of a run, after a final reader has read every leader's
// log.
func (d *partitions) anomalies() {
	d.checkHistory(func(id int32) []fatedRecord { return fatesOf(d.leaderLog("H", topicName, id)) })
}

// checkHistory lets a final reader get the visible ones of each partition's records.
func (d *partitions) checkHistory(recordsOf func(partition int32) []fatedRecord) {
	if d.recorder == nil || d.c.w.Failed() != nil {
		return
	}
	last := d.recorder.begin(history.Op{Client: d.recorder.client(), Kind: history.Poll})
	for id := range int32(d.cfg.Partitions) {
		for _, rec := range recordsOf(id) {
			if rec.visible() {
				last.Records = append(last.Records, history.Record{
					Partition: history.Partition{Topic: topicName, Partition: id}, Offset: rec.offset, Value: int64(rec.id()),
				})
			}
		}
	}
	d.recorder.done(last)
	ops := make([]history.Op, len(d.recorder.ops))
	for i, op := range d.recorder.ops {
		ops[i] = *op
	}
	for _, a := range history.Check(ops) {
		d.c.w.Fail("H", "%v", a)
	}
}

// fatedRecord is a record, with the marker that has ended its transaction.
type fatedRecord struct {
	offset     kafka.Offset
	producer   kafka.ProducerID
	key, value string
	fate       string // "commit", "abort", "open", or "" without a transaction
}

func (r fatedRecord) visible() bool { return r.fate == "" || r.fate == "commit" }

// id returns the number that the producer gave the record.
func (r fatedRecord) id() uint64 { return binary.BigEndian.Uint64([]byte(r.value)) }

// fatesOf returns the records of a log, without the markers.
func fatesOf(log []record.Batch) (all []fatedRecord) {
	open := map[kafka.ProducerID][]int{}
	for _, b := range log {
		for r, err := range b.All() {
			if err != nil {
				panic(&Violation{"S5", fmt.Sprintf("the batch at %d: %v", b.BaseOffset(), err)})
			}
			switch id := b.ProducerID(); {
			case b.Control():
				fate := "abort"
				if kind, _ := record.ParseControlKey(r.Key); kind == record.Commit {
					fate = "commit"
				}
				for _, i := range open[id] {
					all[i].fate = fate
				}
				delete(open, id)
			case b.Transactional():
				open[id] = append(open[id], len(all))
				all = append(all, fatedRecord{r.Offset, id, string(r.Key), string(r.Value), "open"})
			default:
				all = append(all, fatedRecord{r.Offset, id, string(r.Key), string(r.Value), ""})
			}
		}
	}
	return all
}

// leaderLog returns the batches of a partition's leader. Without one, an invariant is broken.
func (d *partitions) leaderLog(invariant, topic string, id int32) []record.Batch {
	if n := d.c.node(d.c.stateOf(topic, id).Leader); n != nil {
		if r := n.replicaOf(topic, id); r != nil {
			return d.batches(r.Log(), 0, r.Log().EndOffset())
		}
	}
	d.c.w.Fail(invariant, "partition %d of %s has no leader: %+v", id, topic, d.c.stateOf(topic, id))
	return nil
}
