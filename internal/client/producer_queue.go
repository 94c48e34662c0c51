package client

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"strconv"
	"sync"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// pendingRecord is a record without a result yet.
type pendingRecord struct {
	*kgo.Record
	done func(*kgo.Record, error)
	held int64 // its share of buffer.memory
}

// producerBatch is a batch that is queued or in flight.
type producerBatch struct {
	records  []pendingRecord
	size     int // in bytes, before compression
	created  time.Time
	attempts int  // number of requests that were sent and failed
	sealed   bool // accepts no more records
	unsure   bool // may be in the log: a request was sent but got no response
}

// partitionQueue sends the batches of one partition in order. Multiple requests may be in flight.
//
// When a request fails, the queue waits for the requests behind it. Then it puts all failed batches
// back in their original order and restarts with the sequence number of the first one. This can't
// cause duplicates or reordering, because the broker only accepts a producer's batches in sequence,
// and recognizes those it has already written. If the queue gives up on a batch that may have been
// written, it can't reuse the batch's sequence numbers, so it continues with a new producer id.
type partitionQueue struct {
	p         *Producer
	topic     *producerTopic
	partition int32
	wake      chan struct{}

	// Guarded by producer.mu.
	batches []*producerBatch // oldest first, excluding those in flight
	// limit is the maximum size of a new batch in bytes: batch.size, or less after the topic has
	// rejected a batch as too large.
	limit int

	// Used only by run.
	builder  record.Builder
	id       int64 // -1 if there is none
	epoch    int16
	sequence int32
	steady   bool // the last request succeeded, so several may be in flight
	failures int  // failures since the last success
	notUntil time.Time
}

func newPartitionQueue(p *Producer, t *producerTopic, partition int32) *partitionQueue {
	return &partitionQueue{p: p, topic: t, partition: partition, wake: make(chan struct{}, 1), id: -1, epoch: -1, sequence: -1, limit: int(max(p.conf.Int("batch.size"), 1))}
}

// poke wakes up run so that it checks the queue again.
func (q *partitionQueue) poke() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// add appends a record to the last batch or to a new one if the last batch is full. The caller must
// hold producer.mu.
func (q *partitionQueue) add(r pendingRecord, now time.Time) {
	if r.Timestamp.IsZero() {
		r.Timestamp = now
	}
	if n := len(q.batches); n > 0 {
		if b := q.batches[n-1]; !b.sealed && b.size+b.sizeOf(r) <= q.limit {
			b.add(r)
			return
		}
	}
	b := &producerBatch{size: record.HeaderSize, created: now}
	b.add(r)
	q.batches = append(q.batches, b)
	q.poke() // to send the previous batch or to set the timer for this one
}

func (b *producerBatch) add(r pendingRecord) {
	b.size += b.sizeOf(r)
	b.records = append(b.records, r)
}

// sizeOf returns the number of bytes that a record would add to the batch.
func (b *producerBatch) sizeOf(r pendingRecord) int {
	var since int64
	if len(b.records) > 0 {
		since = r.Timestamp.UnixMilli() - b.records[0].Timestamp.UnixMilli()
	}
	text := func(n int) int { return varintSize(int64(n)) + n }
	n := 1 + varintSize(since) + varintSize(int64(len(b.records))) + text(len(r.Key)) + text(len(r.Value)) + varintSize(int64(len(r.Headers)))
	for i := range r.Headers {
		n += text(len(r.Headers[i].Key)) + text(len(r.Headers[i].Value))
	}
	return text(n)
}

// varintSize returns the size of n in bytes as a zigzag varint.
func varintSize(n int64) int {
	return max((bits.Len64(uint64(n<<1^n>>63))+6)/7, 1)
}

// run sends batches until the producer is closed.
func (q *partitionQueue) run() {
	defer q.p.queues.Done()
	var sent []*attempt // oldest first
	for {
		b, wait := q.take(len(sent))
		if b != nil {
			if a := q.send(b); a != nil {
				sent = append(sent, a)
			}
			continue
		}
		var answered <-chan struct{}
		ended := q.p.ctx.Done()
		if len(sent) > 0 {
			answered, ended = sent[0].done, nil // if the context ends, so do the requests in flight
		}
		timer := time.NewTimer(wait)
		select {
		case <-q.wake:
		case <-timer.C:
		case <-answered:
			sent = q.settle(sent)
		case <-ended:
			timer.Stop()
			q.giveUp()
			return
		}
		timer.Stop()
	}
}

// giveUp fails all remaining records.
func (q *partitionQueue) giveUp() {
	q.p.mu.Lock()
	left := q.batches
	q.batches = nil
	q.p.mu.Unlock()
	for _, b := range left {
		q.fail(b, &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Producer is closed forcefully."})
	}
}

// take removes the next batch from the queue if it is due and may be sent now. Otherwise it returns
// how long to wait. It also fails the batches that have timed out.
func (q *partitionQueue) take(inFlight int) (*producerBatch, time.Duration) {
	const long = time.Hour // the queue will be woken up before that
	p := q.p
	now := time.Now()
	var expired []*producerBatch
	defer func() {
		for _, b := range expired {
			q.fail(b, Exception("TimeoutException", fmt.Sprintf("Expiring %d record(s) for %s-%d:%d ms has passed since batch creation. "+
				"The request has not been sent, or no server response has been received yet.", len(b.records), q.topic.name, q.partition, now.Sub(b.created).Milliseconds())))
		}
	}()
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(q.batches) > 0 && now.Sub(q.batches[0].created) >= p.delivery {
		expired = append(expired, q.batches[0])
		q.batches = q.batches[1:]
	}
	if len(q.batches) == 0 || p.ctx.Err() != nil {
		return nil, long
	}
	b := q.batches[0]
	left := b.created.Add(p.delivery).Sub(now)
	window := p.window
	if !q.steady || (p.idempotent && q.id < 0) || p.conf.Get("acks") == "0" {
		// Until the broker has state for this producer id, it accepts any sequence number. With two
		// requests in flight, it could therefore accept the second batch after rejecting the first.
		window = 1
	}
	if inFlight >= window {
		return nil, left
	}
	if d := q.notUntil.Sub(now); d > 0 {
		return nil, min(d, left)
	}
	if full := b.sealed || len(q.batches) > 1 || b.size >= q.limit; !full && !p.flushing && p.blocked == 0 {
		if d := b.created.Add(p.linger).Sub(now); d > 0 {
			return nil, min(d, left)
		}
	}
	// Split batches filled before the topic rejected a batch of their size.
	for b.size > q.limit && len(b.records) > 1 {
		q.batches = append(b.split(), q.batches[1:]...)
		b = q.batches[0]
	}
	b.sealed = true
	q.batches = q.batches[1:]
	return b, 0
}

// fail fails all records of a batch with the same error.
func (q *partitionQueue) fail(b *producerBatch, err error) {
	if b.unsure {
		q.id = -1
	}
	q.p.finish(b.records, func(int) error { return err })
}

// attempt is one request containing a batch.
type attempt struct {
	*producerBatch
	node     int32
	sequence int32
	written  bool          // franz-go has started to write the request
	done     chan struct{} // closed once the fields below are set
	answer   *kmsg.ProduceResponseTopicPartition
	err      error
}

// orderedProduce is a ProduceRequest that signals when franz-go writes it. A request made after
// that signal is sent after this one.
type orderedProduce struct {
	*kmsg.ProduceRequest
	once    sync.Once
	writing chan struct{}
}

// AppendTo implements kmsg.Request.
func (r *orderedProduce) AppendTo(dst []byte) []byte {
	r.once.Do(func() { close(r.writing) })
	return r.ProduceRequest.AppendTo(dst)
}

// send sends a batch. If that isn't possible now, it returns nil, and the batch is either back in
// the queue or has failed.
func (q *partitionQueue) send(b *producerBatch) *attempt {
	p := q.p
	ctx, cancel := context.WithDeadline(p.ctx, b.created.Add(p.delivery))
	defer cancel()
	node, topicID, err := p.leader(ctx, q.topic, q.partition)
	if err == nil && p.idempotent && q.id < 0 {
		err = q.initProducer(ctx)
	}
	if err == nil {
		err = p.hook.recentRefusal()
	}
	if err != nil {
		if final := FinalError(err); final != nil {
			q.fail(b, final)
			return nil
		}
		q.putBack([]*producerBatch{b}, true)
		return nil
	}
	a := &attempt{producerBatch: b, node: node, sequence: q.sequence, done: make(chan struct{})}
	bytes, err := q.encode(b)
	if err != nil {
		q.fail(b, &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: err.Error()})
		return nil
	}
	if p.idempotent {
		q.sequence = int32((int64(q.sequence) + int64(len(b.records))) & 0x7fffffff)
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks = map[string]int16{"0": 0, "1": 1}[p.conf.Get("acks")]
	if s := p.conf.Get("acks"); s == "all" || s == "-1" {
		req.Acks = -1
	}
	req.TimeoutMillis = int32(p.conf.Int("request.timeout.ms"))
	part := kmsg.NewProduceRequestTopicPartition()
	part.Partition, part.Records = q.partition, bytes
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic, topic.TopicID, topic.Partitions = q.topic.name, topicID, []kmsg.ProduceRequestTopicPartition{part}
	req.Topics = []kmsg.ProduceRequestTopic{topic}
	var sent kmsg.Request = req
	ordered := &orderedProduce{ProduceRequest: req, writing: make(chan struct{})}
	if req.Acks != 0 { // franz-go only recognizes a request without a response by its type
		sent = ordered
	}
	go func() { // ends with the request, which has a timeout
		defer close(a.done)
		ctx, cancel := context.WithDeadline(p.ctx, minTime(b.created.Add(p.delivery), time.Now().Add(max(p.conf.Duration("request.timeout.ms"), time.Millisecond))))
		defer cancel()
		resp, err := p.client.Broker(int(node)).Request(ctx, sent)
		select {
		case <-ordered.writing:
			a.written = true
		default:
			a.written = req.Acks == 0 && err == nil
		}
		a.err = err
		if err != nil {
			return
		}
		if r, ok := resp.(*kmsg.ProduceResponse); ok && len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			a.answer = &r.Topics[0].Partitions[0]
		} else if req.Acks == 0 {
			a.answer = &kmsg.ProduceResponseTopicPartition{BaseOffset: -1}
		} else {
			a.err = errors.New("the partition is missing in the response")
		}
	}()
	select {
	case <-ordered.writing:
	case <-a.done:
	}
	return a
}

// encode returns the encoded batch.
func (q *partitionQueue) encode(b *producerBatch) ([]byte, error) {
	o := record.DefaultBatchOptions(0)
	o.Codec, o.Level = q.p.codec, q.p.level
	if q.p.idempotent {
		o.ProducerID, o.ProducerEpoch, o.BaseSequence = kafka.ProducerID(q.id), kafka.ProducerEpoch(q.epoch), q.sequence
	}
	q.builder.Reset(o)
	var headers []record.Header
	for _, r := range b.records {
		headers = headers[:0]
		for _, h := range r.Headers {
			headers = append(headers, record.Header{Key: h.Key, Value: h.Value})
		}
		q.builder.Append(r.Timestamp.UnixMilli(), r.Key, r.Value, headers...)
	}
	return q.builder.AppendTo(make([]byte, 0, b.size))
}

// initProducer requests a new producer id. Its sequence numbers start at 0.
func (q *partitionQueue) initProducer(ctx context.Context) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.ProducerID, req.ProducerEpoch = -1, -1
	resp, err := req.RequestWith(ctx, q.p.client)
	if err != nil {
		return err
	}
	if err := fkerr.ErrorForCode(resp.ErrorCode); err != nil {
		if fkerr.IsRetriable(err) {
			return err
		}
		return CodeError(resp.ErrorCode, nil)
	}
	q.id, q.epoch, q.sequence, q.steady = resp.ProducerID, resp.ProducerEpoch, 0, false
	return nil
}

// settle processes the results of requests, the first of which must have completed, and returns the
// requests still in flight.
func (q *partitionQueue) settle(sent []*attempt) []*attempt {
	for len(sent) > 0 {
		a := sent[0]
		select {
		case <-a.done:
		default:
			return sent
		}
		if !a.succeeded() {
			q.recover(sent)
			return nil
		}
		q.acknowledge(a)
		sent = sent[1:]
	}
	return nil
}

// succeeded reports whether the batch was written to the log. DUPLICATE_SEQUENCE_NUMBER means that
// an earlier request with the same batch succeeded.
func (a *attempt) succeeded() bool {
	return a.err == nil && (a.answer.ErrorCode == 0 || a.answer.ErrorCode == 46)
}

func (q *partitionQueue) acknowledge(a *attempt) {
	q.steady, q.failures = true, 0
	for i, r := range a.records {
		r.Offset = -1
		if a.answer.BaseOffset >= 0 && a.answer.ErrorCode == 0 {
			r.Offset = a.answer.BaseOffset + int64(i)
		}
	}
	q.p.finish(a.records, func(int) error { return nil })
}

// recover is called after the first request has failed. It waits for all the others and puts failed
// batches that can be retried back into the queue.
func (q *partitionQueue) recover(sent []*attempt) {
	q.sequence, q.steady = sent[0].sequence, false
	var again []*producerBatch
	wait, failed := false, false
	for _, a := range sent {
		<-a.done
		if a.succeeded() {
			q.acknowledge(a)
			q.steady = false
			continue
		}
		batches, pause := q.retry(a, failed)
		again = append(again, batches...)
		wait = wait || pause
		failed = true
	}
	q.putBack(again, wait)
}

// putBack returns batches to the head of the queue. If wait is set, they are sent after a backoff.
func (q *partitionQueue) putBack(batches []*producerBatch, wait bool) {
	if wait {
		q.notUntil = time.Now().Add(q.p.backoff(q.failures))
		q.failures++
	}
	q.p.mu.Lock()
	defer q.p.mu.Unlock()
	q.batches = append(batches, q.batches...)
}

// retry handles a batch after its request has failed. It returns the batches to send again and
// whether to back off first. behind is set if an earlier batch failed too.
func (q *partitionQueue) retry(a *attempt, behind bool) (again []*producerBatch, wait bool) {
	p, b := q.p, a.producerBatch
	if a.err != nil {
		if final := FinalError(a.err); final != nil {
			q.fail(b, final)
			return nil, false
		}
		q.staleMetadata()
		if !a.written {
			return []*producerBatch{b}, true
		}
		b.unsure = true
		err := CodeError(13, stringPtr("Disconnected from node "+strconv.Itoa(int(a.node)))) // NETWORK_EXCEPTION
		if errors.Is(a.err, context.DeadlineExceeded) {
			err = CodeError(7, stringPtr(fmt.Sprintf("Disconnected from node %d due to timeout", a.node))) // REQUEST_TIMED_OUT
		}
		return q.again(b, func(int) error { return err })
	}
	code := a.answer.ErrorCode
	err := CodeError(code, a.answer.ErrorMessage)
	switch code {
	case 10: // MESSAGE_TOO_LARGE
		if len(b.records) > 1 {
			p.mu.Lock()
			q.limit = max(min(q.limit, b.size/2), 1)
			p.mu.Unlock()
			return b.split(), false
		}
	case 45, 47, 59: // OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, UNKNOWN_PRODUCER_ID
		if behind {
			return []*producerBatch{b}, false
		}
		q.id = -1 // the broker has forgotten this producer
		return q.again(b, func(int) error { return err })
	case 29: // TOPIC_AUTHORIZATION_FAILED
		err = Exception("TopicAuthorizationException", "Not authorized to access topics: ["+q.topic.name+"]")
	case 7, 20: // REQUEST_TIMED_OUT, NOT_ENOUGH_REPLICAS_AFTER_APPEND
		b.unsure = true
	case 3, 5, 6, 74, 75, 100: // the leader or the topic has changed
		q.staleMetadata()
	}
	if fkerr.IsRetriable(fkerr.ErrorForCode(code)) {
		return q.again(b, func(int) error { return err })
	}
	p.finish(b.records, recordErrors(a.answer, err))
	return nil, false
}

// again records another attempt and fails the batch if there are no retries left.
func (q *partitionQueue) again(b *producerBatch, result func(int) error) ([]*producerBatch, bool) {
	if time.Since(b.created) >= q.p.delivery {
		return []*producerBatch{b}, false // it has timed out, so take will fail it
	}
	if int64(b.attempts) >= q.p.conf.Int("retries") {
		if b.unsure {
			q.id = -1
		}
		q.p.finish(b.records, result)
		return nil, false
	}
	b.attempts++
	return []*producerBatch{b}, true
}

func (q *partitionQueue) staleMetadata() {
	q.p.mu.Lock()
	defer q.p.mu.Unlock()
	q.topic.stale = true
}

// split splits a batch in two.
func (b *producerBatch) split() []*producerBatch {
	var out []*producerBatch
	half := len(b.records) / 2
	for _, records := range [][]pendingRecord{b.records[:half], b.records[half:]} {
		part := &producerBatch{size: record.HeaderSize, created: b.created, attempts: b.attempts, sealed: true}
		for _, r := range records {
			part.add(r)
		}
		out = append(out, part)
	}
	return out
}

func stringPtr(s string) *string { return &s }
