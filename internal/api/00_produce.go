package api

// Produce, versions 0 to 13 (KIP-98, 82 log append time, 467 record errors, 951 leaders, 890
// transactions, 516 topic IDs).
//
// Stage one runs in request order: decode, find the replica, validate, append. With acks=all, the
// response then waits for the high watermark in stage two, while the connection continues with its
// next request. So does one with acks=1, if this leader may have been replaced.

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/transport/rpc"
)

var errProduce = errors.New("cannot decode Produce")

var errStalled error = explained{kerr.KafkaStorageError.With("The partition's log directory has stalled")}

// adminClientID is the client ID that may produce to internal topics.
const adminClientID = "__admin_client"

// produceCall is a Produce request that may have to wait. It is pooled, but a call that timed out
// is not returned to the pool because replicas still refer to it. Even if all of its acks have
// since been settled, the goroutine that settled the last one may still be using it.
type produceCall struct {
	*wire.Produce
	broker  *Broker
	parts   []producePart // the partitions of all topics, in the order of the request
	acks    replica.Acks
	wakeups replica.Wakeups
	pause   time.Duration // demanded by producer_byte_rate
	kept    bool          // the records no longer point into the connection's buffer
	pending *rpc.Pending
	wake    func()                             // completes pending
	finish  func(r *rpc.Request, expired bool) // respond; like wake, allocated only once
	check   record.Options                     // kept here because it escapes through Validate
}

// producePart is one partition of a Produce request.
type producePart struct {
	*wire.ProducePartition
	topic *wire.ProduceTopic
	// replica is nil if this broker has none, or if the client may not write to the topic.
	replica *replica.Replica
	// err is the error of the first step that failed. It is set if replica is nil.
	err error
	// unverified is set if the batch's transaction couldn't be verified. It is separate from err
	// because it outlasts the wait for the coordinator.
	unverified error
	ack        *replica.Ack // nil if there is nothing to wait for
}

var produceCalls = sync.Pool{New: func() any { return new(produceCall) }}

func getProduceCall(b *Broker) *produceCall {
	c := produceCalls.Get().(*produceCall)
	c.Produce, c.broker = wire.GetProduce(), b
	if c.wake == nil {
		c.wake, c.finish = func() { c.pending.Complete() }, c.respond
	}
	return c
}

func (c *produceCall) put() {
	c.Produce.Put()
	clear(c.parts)
	c.Produce, c.broker, c.parts, c.pending, c.kept = nil, nil, c.parts[:0], nil, false
	if cap(c.parts) <= wire.KeptPartitions {
		produceCalls.Put(c)
	}
}

// Produce handles API 0.
func (b *Broker) Produce(r *rpc.Request) *rpc.Pending {
	if !reserveProduce(r) {
		return nil
	}
	c := getProduceCall(b)
	if !c.Decode(r.Body, r.Version, b.Replicas().Intern) {
		r.Response.Fail = errProduce
	}
	if r.Response.Fail != nil || !r.Reserve(rpc.Decoded, c.Entries()*perProduced) {
		c.put()
		return nil
	}
	for i := range c.Topics {
		t := &c.Topics[i]
		c.parts = slices.Grow(c.parts, len(t.Partitions))
		for j := range t.Partitions {
			c.parts = append(c.parts, producePart{ProducePartition: &t.Partitions[j], topic: t})
		}
	}
	c.findReplicas(r)
	c.trace(r)
	if p := c.awaitLeadership(r); p != nil {
		return p
	}
	return c.admit(r)
}

// findReplicas looks up each partition. It is repeated after a wait, during which replicas may have
// been created or removed.
func (c *produceCall) findReplicas(r *rpc.Request) {
	set := c.broker.Replicas()
	for i := range c.parts {
		p := &c.parts[i]
		if r.Version >= 13 {
			p.replica, p.err = set.LookupID(p.topic.ID, p.Index)
		} else {
			p.replica, p.err = set.Lookup(p.topic.Name, p.Index)
		}
	}
}

// keepRecords copies the records before a wait, because r.Body is only valid until the handler
// returns.
func (c *produceCall) keepRecords(r *rpc.Request) {
	if c.kept {
		return
	}
	c.kept = true
	buf := make([]byte, 0, len(r.Body))
	for i := range c.parts {
		if p := &c.parts[i]; p.Records != nil {
			buf = append(buf, p.Records...)
			p.Records, buf = slices.Clip(buf), buf[len(buf):]
		}
	}
}

// admit checks the client's permissions and the request's transaction, and then appends.
func (c *produceCall) admit(r *rpc.Request) *rpc.Pending {
	if err := c.checkRequest(r); err != nil {
		if k, ok := errors.AsType[*kerr.Error](err); ok && k.Text != "" {
			err = explained{err}
		}
		for i := range c.parts {
			c.parts[i].replica, c.parts[i].err = nil, err
		}
		return c.produce(r)
	}
	c.authorize(r)
	if p := c.verify(r); p != nil {
		return p
	}
	return c.produce(r)
}

// checkRequest refuses a request as a whole, under the same conditions as Kafka: if a partition's
// first batch cannot be read, if that batch is transactional but the client did not provide a
// transactional ID it is allowed to use, or if the batches come from multiple transactional
// producers.
func (c *produceCall) checkRequest(r *rpc.Request) error {
	b, producer := c.broker, kafka.NoProducerID
	for i := range c.parts {
		transactional, err := record.Transactional(c.parts[i].Records)
		if err != nil {
			return err
		}
		if !transactional {
			continue
		}
		if !c.HasTransactionalID || !b.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, c.TransactionalID) {
			return kerr.TransactionalIDAuthorizationFailed
		}
		batch, _, _ := record.Next(c.parts[i].Records) // Transactional has read it
		if producer != kafka.NoProducerID && batch.ProducerID() != producer {
			return kerr.InvalidProducerIDMapping.With("Transactional records contained more than one producer ID")
		}
		producer = batch.ProducerID()
	}
	return nil
}

// authorize fails the partitions that the client may not append to. This error replaces that of
// findReplicas, so that the client doesn't learn which topics exist.
func (c *produceCall) authorize(r *rpc.Request) {
	for i := range c.parts {
		p := &c.parts[i]
		if err := c.broker.authorizeRecords(r, kmsg.ACLOperationWrite, p.replica, p.topic.Name, p.topic.ID); err != nil {
			p.replica, p.err = nil, err
		} else if p.err == nil && kafka.IsInternalTopic(p.replica.Partition().Topic) && r.ClientID != adminClientID {
			p.err = kerr.InvalidTopicException.With("Cannot append to internal topic %s", p.replica.Partition().Topic)
		}
	}
}

// produce appends the batches. It responds unless it has to wait for the high watermark.
func (c *produceCall) produce(r *rpc.Request) *rpc.Pending {
	quotas := c.broker.Quotas
	c.pause = quotas.add(quotas.account(quota.Produce, r), float64(r.Size))
	r.Response.Throttle = c.pause
	c.acks.Reset(len(c.parts), c.wake)
	noteNoConsumer(r)
	c.noteTopics(r)
	c.refuseForAlias(r)
	for i := range c.parts {
		c.parts[i].err = c.append(r, &c.parts[i])
	}
	c.wakeups.Deliver()
	if c.acks.Outstanding() > 0 {
		c.pending = &rpc.Pending{Deadline: r.Received.Add(time.Duration(max(c.TimeoutMs, 0)) * time.Millisecond), Finish: c.finish}
		p := c.pending // once Seal returns false, another request may use c
		if !c.acks.Seal() {
			throttleTime(r) // mutes a client above request_percentage while it waits
			return p
		}
	}
	c.respond(r, false)
	return nil
}

// append appends a partition's batches, or returns the first error in Kafka's order.
func (c *produceCall) append(r *rpc.Request, p *producePart) error {
	rep := p.replica
	switch {
	case rep != nil && (c.Acks < -1 || c.Acks > 1):
		return kerr.InvalidRequiredAcks
	case p.err != nil:
		return p.err
	case p.unverified != nil:
		return p.unverified
	}
	if err := record.CheckProduce(r.Version, p.Records); err != nil {
		countWrongMagic(rep, p.Records)
		return err
	}
	rep.Count(replica.Produces, 1)
	if rep.Log().Dir().Waits().AppendsStalled.Load() {
		return errStalled
	}
	c.check = rep.Log().Config().Validation(rep.Partition(), record.Client, r.Received)
	c.check.Faults = rep
	v, err := c.validate(r, p.Records)
	if err != nil {
		return p.refused(err)
	}
	defer v.Release()
	if len(v.Batches) == 0 { // below version 3, Kafka accepts that and answers with offset -1
		if leads, _ := rep.Leads(); !leads {
			return kerr.NotLeaderOrFollower
		}
		return nil
	}
	if r.ClientID == adminClientID {
		if err := checkInternal(rep.Partition().Topic, p.Records); err != nil {
			return explained{err}
		}
	}
	// The share is taken only now, or a wait for a conversion would look like a stalled directory.
	if memory := c.broker.Memory; memory != nil && r.Held > 0 {
		dir := rep.Log().Dir().Path()
		if !memory.Take(dir, r.Held) {
			return errStalled
		}
		defer memory.Free(dir, r.Held)
	}
	var ack *replica.Ack
	if c.Acks != 0 {
		ack = c.acks.Add()
	}
	comparing := rep.Hold().Comparing() // read it first, because it may end at any time
	a, err := rep.Append(r.Received, v, replica.AppendOptions{Acks: c.Acks, Origin: record.Client, Since: kafka.NoLeaderEpoch, Wakeups: &c.wakeups}, ack)
	if err != nil {
		if ack != nil {
			c.acks.Drop(ack)
		}
		if errors.Is(err, storage.ErrFull) {
			return explained{err}
		}
		if comparing && errors.Is(err, kerr.KafkaStorageError) {
			// This is part of a healthy election, and Sarama 1.29 never retries that code.
			return kerr.LeaderNotAvailable.With("%v", err)
		}
		return p.refused(err)
	}
	p.ack, p.BaseOffset, p.LogAppendTime, p.LogStartOffset = ack, a.FirstOffset, a.LogAppendTime, a.LogStartOffset
	return nil
}

// validate checks a partition's records, and converts those of an old format.
func (c *produceCall) validate(r *rpc.Request, records []byte) (*record.Validated, error) {
	if r.Version >= 3 || !c.needsConversionTurn(records) {
		return c.validateCurrent(r, records)
	}
	var v *record.Validated
	err := c.broker.convert(r, admission.Client, func(maxUnpacked int) (err error) {
		c.check.MaxUnpacked = maxUnpacked
		v, err = record.Validate(records, &c.check)
		return err
	})
	if tooLargeToConvert(err) { // these versions carry no text
		c.check.Faults.CountFault(record.TooLarge, len(records))
		causesOf(r).logAny(fmt.Errorf("the messages of an old producer are refused in partition %v: %w; send smaller batches, or upgrade the client", c.check.Partition, err))
	}
	return v, err
}

// validateCurrent needs no turn, unless a large batch must get another codec. Small requests could
// otherwise make every connection recompress 128 MiB at the same time.
func (c *produceCall) validateCurrent(r *rpc.Request, records []byte) (*record.Validated, error) {
	c.check.MaxUnpacked = c.broker.UsualUnpacked
	v, err := record.Validate(records, &c.check)
	if err == nil || !tooLargeToConvert(err) {
		return v, err
	}
	return c.validateInLargeTurn(r, records)
}

func (c *produceCall) validateInLargeTurn(r *rpc.Request, records []byte) (v *record.Validated, err error) {
	c.check.MaxUnpacked = 0
	r.Convert(admission.Client, rpc.LargeRecords, func() { v, err = record.Validate(records, &c.check) })
	return v, err
}

// needsConversionTurn reports whether records have an old format, and may need much memory. A
// compressed message is unpacked and rebuilt.
func (c *produceCall) needsConversionTurn(records []byte) bool {
	b, _, err := record.Next(records)
	if err != nil || b == nil || b.Magic() >= 2 {
		return false
	}
	usual := c.broker.UsualUnpacked
	return b.Codec() != codec.None || (usual > 0 && len(records) > usual)
}

// refused adds the log start offset to the response and returns err. Kafka includes the log start
// offset with every append error except those listed here.
func (p *producePart) refused(err error) error {
	switch kerr.Code(err) {
	case kerr.CorruptMessage.Code, kerr.UnknownTopicOrPartition.Code, kerr.NotLeaderOrFollower.Code, kerr.MessageTooLarge.Code, kerr.RecordListTooLarge.Code, kerr.KafkaStorageError.Code:
	default:
		p.LogStartOffset = p.replica.Log().LogStartOffset()
		p.replica.Count(replica.FailedProduces, 1) // Kafka makes the same exceptions here
	}
	return err
}

// explained is an error whose text is sent to the producer. Apart from the texts for individual
// records, Kafka sends no others.
type explained struct{ error }

func (e explained) Unwrap() error { return e.error }

// respond ends the call. An ack that hasn't settled has timed out. As in Kafka, its partition keeps
// the offsets of the append in the response.
func (c *produceCall) respond(r *rpc.Request, expired bool) {
	failed := false
	for i := range c.parts {
		p := &c.parts[i]
		if p.ack != nil {
			var settled bool
			if settled, p.err = p.ack.Result(); !settled {
				p.err = kerr.RequestTimedOut
			}
		}
		if p.err != nil {
			failed = true
			c.addError(r, p)
			r.Notes.SetError(p.ErrorCode)
			c.logRefusal(r, p)
		}
	}
	c.count(r)
	r.Response.Throttle = c.pause
	if c.Acks == 0 {
		// There is no response to carry an error. Close the connection to make the producer refresh
		// its metadata.
		r.Response.None, r.Response.Close = true, failed
	} else {
		c.addAlias(r)
		c.ThrottleTimeMs = throttleTime(r)
		r.Response.Buf = c.AppendResponse(r.Response.Buf, r.Version)
	}
	if !expired {
		c.put()
	}
}

// addError adds a partition's error to the response, including the refused records and, in version
// 10 and later, the broker to use instead.
func (c *produceCall) addError(r *rpc.Request, p *producePart) {
	b, t, err := c.broker, p.topic, p.err
	if p.replica != nil {
		tp := p.replica.Partition()
		causesOf(r).logPartition(tp.Topic, tp.Partition, err)
	}
	p.ErrorCode = kerr.Code(err)
	var records *record.RecordErrors
	var withText explained
	switch {
	case errors.As(err, &records):
		for _, e := range records.Records {
			p.RecordErrors = append(p.RecordErrors, wire.RecordError{BatchIndex: e.Index, Message: &e.Message})
		}
		p.ErrorMessage = kerr.Message(records.Err)
	case errors.As(err, &withText):
		p.ErrorMessage = kerr.Message(err)
	}
	held := p.ErrorCode == kerr.KafkaStorageError.Code && p.replica != nil && p.replica.Hold().Refuses()
	if r.Version < 4 && (errors.Is(err, storage.ErrFull) || err == errStalled || held) {
		p.ErrorCode = kerr.NotLeaderOrFollower.Code // these clients don't know the code, and would give up
	}
	if p.ErrorCode == kerr.NotLeaderOrFollower.Code && r.Version >= 10 {
		p.LeaderID, p.LeaderEpoch = b.currentLeader(t.Name, t.ID, p.Index)
		c.NodeEndpoints = b.addEndpoint(c.NodeEndpoints, r.Conn.Listener, p.LeaderID)
	}
}

// currentLeader returns a partition's leader and leader epoch, or -1 and -1 if they are unknown.
func (b *Broker) currentLeader(name string, id kafka.TopicID, partition int32) (kafka.BrokerID, kafka.LeaderEpoch) {
	image := b.Image()
	t := image.Topic(name)
	if name == "" {
		t = image.TopicByID(id)
	}
	if t == nil || !b.Replicas().Serving() {
		return kafka.NoBroker, kafka.NoLeaderEpoch
	}
	p, ok := t.Partition(partition)
	if !ok {
		return kafka.NoBroker, kafka.NoLeaderEpoch
	}
	// A replica resigns before the image changes. If the response named the old leader, the client
	// would back off instead of moving on.
	if rep, err := b.Replicas().LookupID(t.ID, partition); err == nil {
		if leader, epoch := rep.LeaderAndEpoch(); epoch > p.LeaderEpoch {
			return leader, epoch
		}
	}
	return p.Leader, p.LeaderEpoch
}

// addEndpoint adds a broker's address to nodes unless it is already present or clients can't reach
// the broker.
func (b *Broker) addEndpoint(nodes []wire.NodeEndpoint, listener string, id kafka.BrokerID) []wire.NodeEndpoint {
	for i := range nodes {
		if nodes[i].NodeID == id {
			return nodes
		}
	}
	n := b.Image().Broker(id)
	if n == nil || n.Fenced {
		return nodes
	}
	e, ok := n.Endpoint(listener)
	if !ok {
		return nodes
	}
	return append(nodes, wire.NodeEndpoint{NodeID: id, Host: e.Host, Port: int32(e.Port), Rack: n.Rack})
}
