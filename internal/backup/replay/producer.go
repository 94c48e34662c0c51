package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// producer writes each record once. Idempotence is not enough for that: a broker judges the age of
// a producer by the times of its records, so it forgets this one at a restart. Hence three rules:
//
//  1. A partition has one batch in flight, and a repetition has the same sequence number.
//  2. Before a batch is repeated, a Fetch looks whether it has arrived.
//  3. Each batch must get the offset that follows the one before. Otherwise the restore fails.
type producer struct {
	plan       *Plan
	id         kafka.ProducerID
	epoch      kafka.ProducerEpoch
	partitions []partition
	batchBytes int // uncompressed; a larger record gets a batch of its own
	builder    record.Builder

	knowsLeaders bool
}

// partition is a partition of the new topic.
type partition struct {
	index  int32
	leader string         // an address, or "" if there is none
	queue  []record.Batch // at most the records of one chunk
	queued kafka.Offset   // the offset after the queue
	next   kafka.Offset   // the offset of queue[0]
	sent   bool           // queue[0] may have arrived
	bytes  int64          // acknowledged

	first   kafka.Offset // the end that an interrupted restore has left
	present int64        // how many of its records are still to be passed over
}

// requestBytes fills a request. A broker works on each with one thread, so several are faster.
const requestBytes = 1 << 20

func newProducer(ctx context.Context, p *Plan) (*producer, error) {
	w := &producer{plan: p, partitions: make([]partition, p.Partitions), batchBytes: p.Configs.batchBytes}
	for n := range p.Partitions {
		w.partitions[n].index = n
	}
	for n, end := range p.ends {
		w.partitions[n] = partition{index: int32(n), queued: end, next: end, first: end, present: end}
	}
	err := p.target.retry(ctx, func() error {
		if _, err := p.target.describe(p.o.As); err != nil {
			return err
		}
		resp, err := call[*kmsg.InitProducerIDResponse](p.target, p.target.controller.Address, kmsg.NewPtrInitProducerIDRequest())
		if err != nil {
			return err
		}
		w.id, w.epoch = kafka.ProducerID(resp.ProducerID), kafka.ProducerEpoch(resp.ProducerEpoch)
		return errorOf(resp.ErrorCode, nil)
	})
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil, fmt.Errorf("the login needs Write on the topic %s", p.o.As)
	} else if err != nil {
		return nil, fmt.Errorf("get a producer ID: %w", err)
	}
	return w, nil
}

// add queues the committed records of a chunk. It joins small batches, and compresses the result if
// any of them was compressed.
func (w *producer) add(c archive.Chunk) error {
	p, compression := &w.partitions[c.Log.Partition], codec.None
	_ = eachBatch(c, func(b record.Batch) error { // the next call returns the error
		compression = cmp.Or(compression, b.Codec())
		return nil
	})
	w.begin(p, compression)
	err := w.plan.found.eachCommitted(c, func(r *record.Record) error {
		if p.present > 0 {
			p.present--
			return nil
		}
		if w.builder.Size()+r.Size > w.batchBytes {
			if err := w.enqueue(p); err != nil {
				return err
			}
			w.begin(p, compression)
		}
		renumbered := *r
		renumbered.Offset = kafka.Offset(w.builder.Len())
		w.builder.AppendRecord(&renumbered)
		return nil
	})
	return cmp.Or(err, w.enqueue(p))
}

func (w *producer) begin(p *partition, compression codec.Type) {
	o := record.DefaultBatchOptions(0)
	o.Codec, o.ProducerID, o.ProducerEpoch = compression, w.id, w.epoch
	o.BaseSequence = int32((p.queued - p.first) & math.MaxInt32) // sequence numbers wrap around
	w.builder.Reset(o)
}

func (w *producer) enqueue(p *partition) error {
	if w.builder.Len() == 0 {
		return nil
	}
	b, err := w.builder.Build()
	p.queue, p.queued = append(p.queue, b), p.queued+int64(w.builder.Len())
	return err
}

// flush returns when all queues are empty.
func (w *producer) flush(ctx context.Context, progress func(records int64)) error {
	o := &w.plan.o
	for slices.ContainsFunc(w.partitions, func(p partition) bool { return len(p.queue) > 0 }) {
		if err := ctx.Err(); err != nil {
			return err
		}
		began := o.Runtime.Now()
		_, before := w.acknowledged()
		if err := w.plan.target.retry(ctx, w.round); err != nil {
			return err
		}
		records, bytes := w.acknowledged()
		progress(records)
		if o.BytesPerSecond > 0 {
			due := began.Add(duration.Of(bytes-before, time.Second) / time.Duration(o.BytesPerSecond))
			o.Runtime.Sleep(max(0, due.Sub(o.Runtime.Now())))
		}
	}
	return nil
}

func (w *producer) acknowledged() (records, bytes int64) {
	for _, p := range w.partitions {
		records, bytes = records+p.next, bytes+p.bytes
	}
	return records, bytes
}

// round sends the first batch of each queue, in several requests at a time.
func (w *producer) round() error {
	if !w.knowsLeaders {
		if err := w.findLeaders(); err != nil {
			return err
		}
	}
	var requests [][]*partition
	open, sizes := map[string]int{}, map[string]int{}
	for i := range w.partitions {
		p := &w.partitions[i]
		if len(p.queue) == 0 {
			continue
		}
		if size := sizes[p.leader]; size == 0 || size >= requestBytes {
			open[p.leader], sizes[p.leader], requests = len(requests), 0, append(requests, nil)
		}
		requests[open[p.leader]] = append(requests[open[p.leader]], p)
		sizes[p.leader] += len(p.queue[0])
	}
	o, errs := &w.plan.o, make([]error, len(requests))
	backup.Each(o.Runtime, len(requests), max(o.Parallelism, len(open)), func(i int) { errs[i] = w.send(requests[i][0].leader, requests[i]) })
	err := worst(errs)
	w.knowsLeaders = err == nil
	return err
}

// worst prefers an error that ends the restore.
func worst(errs []error) error {
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil && !isTransient(err) }); i >= 0 {
		return errs[i]
	}
	return cmp.Or(errs...)
}

func (w *producer) findLeaders() error {
	topic, err := w.plan.describeCreated()
	if err != nil {
		return err
	}
	for _, p := range topic.Partitions {
		if p.Partition >= 0 && p.Partition < w.plan.Partitions {
			w.partitions[p.Partition].leader = w.plan.target.brokers[p.Leader]
		}
	}
	return nil
}

// send sends the first batch of each of a leader's partitions.
func (w *producer) send(leader string, partitions []*partition) error {
	if leader == "" {
		return transient{fmt.Errorf("%s has no leader", w.name(partitions[0]))}
	}
	topic := kmsg.ProduceRequestTopic{Topic: w.plan.o.As, TopicID: w.plan.topicID}
	waiting := map[int32]*partition{}
	for _, p := range partitions {
		switch arrived, err := w.hasArrived(p); {
		case err != nil:
			return fmt.Errorf("fetch from %s: %w", w.name(p), err)
		case arrived:
			p.advance()
		default:
			p.sent, waiting[p.index] = true, p
			topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.index, Records: p.queue[0]})
		}
	}
	if len(waiting) == 0 {
		return nil
	}
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: brokerTimeoutMs, Topics: []kmsg.ProduceRequestTopic{topic}}
	resp, err := call[*kmsg.ProduceResponse](w.plan.target, leader, req)
	if err != nil || len(resp.Topics) != 1 {
		return cmp.Or(err, errIncomplete)
	}
	var errs []error
	for _, result := range resp.Topics[0].Partitions {
		if p := waiting[result.Partition]; p != nil {
			errs = append(errs, w.acknowledge(p, &result))
			delete(waiting, p.index)
		}
	}
	if len(waiting) > 0 {
		errs = append(errs, errIncomplete)
	}
	if resp.ThrottleMillis > 0 {
		w.plan.o.Runtime.Sleep(time.Duration(resp.ThrottleMillis) * time.Millisecond)
	}
	return worst(errs)
}

// ErrOtherWriter is part of the error of Run if the new topic has more records than it should.
var ErrOtherWriter = errors.New("another producer has written to the topic, or a broker has taken a batch twice")

func (w *producer) acknowledge(p *partition, result *kmsg.ProduceResponseTopicPartition) error {
	switch {
	case result.ErrorCode != 0:
		return fmt.Errorf("produce to %s: %w", w.name(p), errorOf(result.ErrorCode, result.ErrorMessage))
	case result.BaseOffset > p.next:
		return fmt.Errorf("a record got offset %d in %s instead of %d: %w", result.BaseOffset, w.name(p), p.next, ErrOtherWriter)
	case result.BaseOffset < p.next:
		return fmt.Errorf("%s has lost the records from offset %d on", w.name(p), result.BaseOffset)
	}
	p.advance()
	return nil
}

func (p *partition) advance() {
	p.next += int64(p.queue[0].Count())
	p.bytes += int64(len(p.queue[0]))
	p.queue, p.sent = slices.Delete(p.queue, 0, 1), false
}

// hasArrived reports whether an earlier attempt has committed the partition's first batch. It is
// false if the broker won't say, as for a login without Read. Rules 1 and 3 still hold then.
func (w *producer) hasArrived(p *partition) (bool, error) {
	if !p.sent {
		return false, nil
	}
	result, err := w.plan.fetchBatch(p.leader, p.index, p.next)
	if err != nil {
		return false, err
	}
	if err := errorOf(result.ErrorCode, nil); isTransient(err) {
		return false, err
	}
	b, _, _ := record.Next(result.RecordBatches)
	return b != nil && b.Check() == nil && b.ProducerID() == w.id && b.BaseSequence() == p.queue[0].BaseSequence(), nil
}

func (w *producer) name(p *partition) string { return fmt.Sprintf("%s-%d", w.plan.o.As, p.index) }
