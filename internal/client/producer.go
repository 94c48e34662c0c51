package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/codec"
)

// stopPatience limits how long a producer waits for the next acknowledgement after being asked to
// stop. Supervisors usually kill a process 10 seconds after the signal.
const stopPatience = 5 * time.Second

// Producer sends records like the Java client with the same properties. In particular, it
//
//   - fills batches up to batch.size, sends larger records alone, and splits a batch that is too
//     large for its topic;
//   - counts against retries only requests that were sent, not the time without a leader;
//   - gives up after delivery.timeout.ms.
//
// franz-go's own producer does none of this, so we only use franz-go's connections. Each partition
// has a queue of batches and a goroutine that sends them: see partitionQueue.
type Producer struct {
	conf       *clientconf.Config
	client     *kgo.Client
	hook       *connectionHook
	idempotent bool
	window     int // maximum number of requests in flight for one partition
	largest    int64
	memory     int64
	codec      codec.Type
	level      int
	linger     time.Duration
	delivery   time.Duration // delivery.timeout.ms
	Patience   time.Duration // stopPatience, unless a test shortens it

	ctx    context.Context // its end cancels all requests
	cancel context.CancelFunc
	queues sync.WaitGroup

	mu       sync.Mutex
	topics   map[string]*producerTopic // guarded by mu, as all fields below
	pending  int                       // records without a result
	buffered int64                     // memory used by these records, at most buffer.memory
	acked    int64
	// blocked is the number of Send calls waiting for memory. While there are any, batches are sent
	// without lingering.
	blocked  int
	flushing bool          // send everything without lingering
	changed  chan struct{} // closed and replaced when records complete
}

// producerTopic contains a topic's metadata and the queues of its partitions. Producer.mu guards
// all fields except asking.
type producerTopic struct {
	name        string
	id          [16]byte
	leaders     []int32 // by partition, -1 if there is none
	all, led    []int32 // all partitions, and those with a leader
	asked       time.Time
	stale       bool // a request showed that a leader was out of date
	partitioner kgo.TopicPartitioner
	queues      map[int32]*partitionQueue
	asking      chan struct{} // a lock with one element: held while requesting metadata
}

// NewProducerConfig validates the properties of a producer.
func NewProducerConfig(props []Property) (*clientconf.Config, error) {
	conf, err := newConfig(clientconf.Producer, props)
	if err != nil {
		return nil, err
	}
	if _, err := conf.Idempotent(); err != nil {
		return nil, ConfigException(err)
	}
	return conf, nil
}

// ConstructError wraps an error as KafkaProducer's constructor does.
func ConstructError(err error) error {
	err = ConfigException(err)
	var j *JavaError
	if !errors.As(err, &j) {
		j = IllegalArgument(err.Error())
	}
	return &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Failed to construct kafka producer", Inner: j}
}

// NewProducer creates a producer that writes warnings to log.
func NewProducer(log io.Writer, props []Property) (*Producer, error) {
	conf, err := NewProducerConfig(props)
	if err != nil {
		return nil, err
	}
	p := &Producer{conf: conf, linger: conf.Duration("linger.ms"), Patience: stopPatience, topics: make(map[string]*producerTopic), changed: make(chan struct{})}
	if p.delivery, err = conf.DeliveryTimeout(); err != nil {
		return nil, ConstructError(err)
	}
	if p.idempotent, err = conf.Idempotent(); err != nil {
		return nil, ConstructError(err)
	}
	if conf.Get("transactional.id") != "" {
		return nil, &JavaError{Class: "java.lang.IllegalStateException", Text: "This tool sends no transactions: remove transactional.id."}
	}
	p.window = int(min(max(conf.Int("max.in.flight.requests.per.connection"), 1), 64))
	p.largest, p.memory = conf.Int("max.request.size"), conf.Int("buffer.memory")
	p.codec, p.level = codec.None, codec.DefaultLevel
	if name := conf.Get("compression.type"); name != "" {
		p.codec, _ = codec.Parse(name) // conf has validated the name
		if key := "compression." + name + ".level"; conf.Given(key) {
			p.level = int(conf.Int(key))
		}
	}
	opts, err := conf.ConnectionOptions()
	if err != nil {
		return nil, ConstructError(err)
	}
	p.hook = newHook(conf, NewLog(log))
	if p.client, err = kgo.NewClient(append(opts, sharedOptions(p.hook)...)...); err != nil {
		return nil, ConstructError(err)
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p, nil
}

// Send queues a record. It calls done with the result, either from another goroutine or, if the
// record can't be queued, from this one. Errors are those of the Java client. Send blocks while the
// topic is unknown or the buffer is full, until max.block.ms has passed or stop is done.
func (p *Producer) Send(stop context.Context, r *kgo.Record, done func(*kgo.Record, error)) {
	if err := p.enqueue(stop, r, done); err != nil {
		done(r, err)
	}
}

var errStopped = &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Producer closed while send in progress"}

func (p *Producer) enqueue(stop context.Context, r *kgo.Record, done func(*kgo.Record, error)) error {
	size := int64(RecordSize(r))
	if size > p.largest {
		return Exception("RecordTooLargeException", fmt.Sprintf("The message is %d bytes when serialized which is larger than %d, which is the value of the max.request.size configuration.", size, p.largest))
	}
	if size > p.memory {
		return Exception("RecordTooLargeException", fmt.Sprintf("The message is %d bytes when serialized which is larger than the total memory buffer you have configured with the buffer.memory configuration.", size))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.topics[r.Topic]
	held := size + recordMemory
	if t == nil || len(t.leaders) == 0 || p.fullLocked(held) {
		var err error
		if t, err = p.blockLocked(stop, r.Topic, held); err != nil {
			return err
		}
	}
	p.pending++
	p.buffered += held
	r.Partition = t.partition(r)
	q := t.queues[r.Partition]
	if q == nil {
		q = newPartitionQueue(p, t, r.Partition)
		t.queues[r.Partition] = q
		p.queues.Add(1)
		go q.run() // ends with p.ctx
	}
	q.add(pendingRecord{r, done, held}, time.Now())
	return nil
}

// recordMemory is the approximate memory overhead of a pending record in bytes, in addition to its
// data.
const recordMemory = 250

// fullLocked reports whether there is no memory for another record. The first record is always
// accepted, regardless of its size.
func (p *Producer) fullLocked(held int64) bool { return p.buffered > 0 && p.buffered+held > p.memory }

// blockLocked waits until a topic is known and there is memory for a record.
func (p *Producer) blockLocked(stop context.Context, topic string, held int64) (*producerTopic, error) {
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(stop, p.conf.Duration("max.block.ms"))
	defer cancel()
	t, err := p.topic(ctx, topic)
	p.mu.Lock()
	for err == nil && p.fullLocked(held) {
		changed := p.changed
		p.blocked++
		p.wakeLocked()
		p.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		p.mu.Lock()
		p.blocked--
		if ctx.Err() != nil {
			err = &JavaError{Class: "org.apache.kafka.clients.producer.BufferExhaustedException", Text: fmt.Sprintf("Failed to allocate %d bytes within the configured max blocking time %d ms. Total memory: %d bytes. Available memory: %d bytes.",
				held, p.conf.Int("max.block.ms"), p.memory, p.memory-p.buffered)}
		}
	}
	if err != nil && stop.Err() != nil {
		err = errStopped
	}
	return t, err
}

// RecordSize returns an upper bound for the size of a batch with only this record, using the Java
// client's formula.
func RecordSize(r *kgo.Record) int {
	n := 61 + 5 + 1 + 10 + 5 + 5 + len(r.Key) + 5 + len(r.Value) + 5
	for _, h := range r.Headers {
		n += 10 + len(h.Key) + len(h.Value)
	}
	return n
}

// partition chooses a record's partition. Records without a key only go to partitions with a
// leader, if there are any.
func (t *producerTopic) partition(r *kgo.Record) int32 {
	choice := t.led
	if len(choice) == 0 || t.partitioner.RequiresConsistency(r) {
		choice = t.all
	}
	if b, ok := t.partitioner.(kgo.TopicBackupPartitioner); ok {
		return choice[b.PartitionByBackup(r, len(choice), &queueLengths{t, choice, 0})]
	}
	return choice[t.partitioner.Partition(r, len(choice))]
}

// queueLengths provides the partitioner with the number of pending records for each partition.
type queueLengths struct {
	t      *producerTopic
	choice []int32
	next   int
}

// Rem implements kgo.TopicBackupIter.
func (l *queueLengths) Rem() int { return len(l.choice) - l.next }

// Next implements kgo.TopicBackupIter.
func (l *queueLengths) Next() (index int, records int64) {
	i := l.next
	l.next++
	if q := l.t.queues[l.choice[i]]; q != nil {
		for _, b := range q.batches {
			records += int64(len(b.records))
		}
	}
	return i, records
}

// topic returns a topic once its metadata has been loaded.
func (p *Producer) topic(ctx context.Context, name string) (*producerTopic, error) {
	p.mu.Lock()
	t := p.topics[name]
	if t == nil {
		t = &producerTopic{name: name, partitioner: p.conf.Partitioner().ForTopic(name), queues: make(map[int32]*partitionQueue), asking: make(chan struct{}, 1)}
		p.topics[name] = t
	}
	known := len(t.leaders) > 0
	p.mu.Unlock()
	for !known {
		err := p.refresh(ctx, t)
		if err == nil {
			return t, nil
		}
		if final := FinalError(err); final != nil {
			return nil, final
		}
		if Sleep(ctx, p.backoff(0)) != nil {
			return nil, Exception("TimeoutException", fmt.Sprintf("Topic %s not present in metadata after %d ms.", name, p.conf.Int("max.block.ms")))
		}
	}
	return t, nil
}

var errNoTopic = errors.New("the topic has no partitions yet")

// refresh requests a topic's metadata, unless another goroutine has just done so.
func (p *Producer) refresh(ctx context.Context, t *producerTopic) error {
	began := time.Now()
	select {
	case t.asking <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-t.asking }()
	p.mu.Lock()
	fresh := t.asked.After(began)
	p.mu.Unlock()
	if fresh {
		return nil
	}
	m, err := TopicMetadata(ctx, p.client, t.name)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t.id, t.asked, t.stale = m.TopicID, time.Now(), false
	for len(t.leaders) < len(m.Partitions) {
		t.leaders = append(t.leaders, -1)
	}
	for _, part := range m.Partitions {
		if part.Partition >= 0 && int(part.Partition) < len(t.leaders) {
			t.leaders[part.Partition] = part.Leader
		}
	}
	t.all, t.led = nil, nil
	for i, leader := range t.leaders {
		t.all = append(t.all, int32(i))
		if leader >= 0 {
			t.led = append(t.led, int32(i))
		}
	}
	return nil
}

// TopicMetadata requests a topic's metadata once, which may cause the cluster to create the topic.
// Non-retriable errors are of type *JavaError.
func TopicMetadata(ctx context.Context, client *kgo.Client, topic string) (*kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	rt := kmsg.NewMetadataRequestTopic()
	rt.Topic = kmsg.StringPtr(topic)
	req.Topics = append(req.Topics, rt)
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 {
		return nil, errNoTopic
	}
	switch t := &resp.Topics[0]; {
	case t.ErrorCode == 0 && len(t.Partitions) > 0:
		return t, nil
	case t.ErrorCode == 17: // INVALID_TOPIC_EXCEPTION
		return nil, Exception("InvalidTopicException", "Invalid topics: ["+topic+"]")
	case t.ErrorCode == 29: // TOPIC_AUTHORIZATION_FAILED
		return nil, Exception("TopicAuthorizationException", "Not authorized to access topics: ["+topic+"]")
	}
	return nil, errNoTopic
}

// leader returns the id of the node that leads a partition, and the topic's id.
func (p *Producer) leader(ctx context.Context, t *producerTopic, partition int32) (int32, [16]byte, error) {
	for range 2 {
		p.mu.Lock()
		leader, id := t.leaders[partition], t.id
		old := t.stale || leader < 0 || time.Since(t.asked) > max(p.conf.Duration("metadata.max.age.ms"), time.Second)
		p.mu.Unlock()
		if !old {
			return leader, id, nil
		}
		if err := p.refresh(ctx, t); err != nil {
			return 0, id, err
		}
	}
	return 0, [16]byte{}, errNoNode
}

// backoff returns the delay before the next attempt, after the given number of failures.
func (p *Producer) backoff(failed int) time.Duration {
	d := max(p.conf.Duration("retry.backoff.ms"), 10*time.Millisecond)
	most := max(p.conf.Duration("retry.backoff.max.ms"), d)
	return backoff.Backoff{First: d, Max: most}.Pause(min(failed, 10))
}

// finish calls done with each record's result and releases the records' memory.
func (p *Producer) finish(records []pendingRecord, result func(i int) error) {
	var held, acked int64
	for i, r := range records {
		err := result(i)
		if err == nil {
			acked++
		}
		r.done(r.Record, err)
		held += r.held
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending -= len(records)
	p.buffered -= held
	p.acked += acked
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *Producer) wakeLocked() {
	for _, t := range p.topics {
		for _, q := range t.queues {
			q.poke()
		}
	}
}

// Close sends the buffered records and then shuts the producer down. Once stop is done, it only
// continues while the cluster keeps acknowledging records. After p.patience without an
// acknowledgement, the remaining records fail.
func (p *Producer) Close(stop context.Context) {
	p.mu.Lock()
	p.flushing = true
	p.wakeLocked()
	asked := stop.Done()
	var patience <-chan time.Time
	for p.pending > 0 {
		changed, acked := p.changed, p.acked
		p.mu.Unlock()
		gaveUp := false
		select {
		case <-changed:
		case <-asked:
			asked, patience = nil, time.After(p.Patience)
		case <-patience:
			gaveUp = true
		}
		p.mu.Lock()
		if gaveUp {
			break
		}
		if patience != nil && p.acked > acked {
			patience = time.After(p.Patience)
		}
	}
	p.mu.Unlock()
	p.cancel()
	p.queues.Wait()
	p.client.Close()
}

// recordErrors returns a function that returns the error for each record of a rejected batch. The
// response may specify which records caused the rejection.
func recordErrors(resp *kmsg.ProduceResponseTopicPartition, all *JavaError) func(int) error {
	if len(resp.ErrorRecords) == 0 {
		return func(int) error { return all }
	}
	return func(i int) error {
		at := slices.IndexFunc(resp.ErrorRecords, func(r kmsg.ProduceResponseTopicPartitionErrorRecord) bool { return int(r.RelativeOffset) == i })
		if at < 0 {
			return &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Failed to append record because it was part of a batch which had one more more invalid records"}
		}
		text := all.Text
		if m := resp.ErrorRecords[at].ErrorMessage; m != nil {
			text = *m
		}
		if len(resp.ErrorRecords) == 1 {
			return &JavaError{Class: all.Class, Text: text, Code: all.Code}
		}
		return &JavaError{Class: "org.apache.kafka.common.InvalidRecordException", Text: text}
	}
}
