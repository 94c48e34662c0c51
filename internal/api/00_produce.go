package api

// Produce, versions 3 to 13 (KIP-98, 82 log append time, 467 record errors, 951 leaders, 890
// transactions, 516 topic IDs).
//
// Stage one runs in request order: decode, find the replica, validate, append. With acks=all, the
// response then waits for the high watermark in stage two, while the connection continues with its
// next request.

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/transport/rpc"
)

var errProduce = errors.New("cannot decode Produce")

// adminClientID is the client ID that may produce to internal topics.
const adminClientID = "__admin_client"

// produceCall is a Produce request that may have to wait. It is pooled, but a call that timed out
// is not returned to the pool because replicas still refer to it. Even if all of its acks have
// since been settled, the goroutine that settled the last one may still be using it.
type produceCall struct {
	*wire.Produce
	broker  *Broker
	acks    replica.Acks
	acked   []*replica.Ack // one entry per partition in order; nil if there is nothing to wait for
	denied  []error        // why each partition's transaction isn't verified, in order; or empty
	pause   time.Duration  // demanded by producer_byte_rate
	kept    bool           // the records no longer point into the connection's buffer
	pending *rpc.Pending
	wake    func()                             // completes pending
	finish  func(r *rpc.Request, expired bool) // stage two; like wake, allocated only once
	check   record.Options                     // kept here because it escapes through Validate
}

var produceCalls = sync.Pool{New: func() any { return new(produceCall) }}

func getProduceCall(b *Broker) *produceCall {
	c := produceCalls.Get().(*produceCall)
	c.Produce, c.broker = wire.GetProduce(), b
	if c.wake == nil {
		c.wake = func() { c.pending.Complete() }
		c.finish = func(r *rpc.Request, expired bool) {
			c.settle(r)
			c.count(r)
			r.Response.Throttle = c.pause
			c.ThrottleTimeMs = throttleTime(r)
			r.Response.Buf = c.AppendResponse(r.Response.Buf, r.Version)
			if !expired {
				c.put()
			}
		}
	}
	return c
}

func (c *produceCall) put() {
	c.Produce.Put()
	c.Produce, c.broker, c.pending = nil, nil, nil
	clear(c.acked)
	c.acked, c.denied, c.kept = c.acked[:0], nil, false
	produceCalls.Put(c)
}

// keepBody copies the request before a wait, because r.Body is only valid until the handler
// returns. If it reports false, the request has failed.
func (c *produceCall) keepBody(r *rpc.Request) bool {
	if !c.kept && !c.Decode(slices.Clone(r.Body), r.Version, c.broker.Replicas().Intern) {
		r.Response.Fail = errProduce
		return false
	}
	c.kept = true
	return true
}

func (c *produceCall) partitions() (n int) {
	for i := range c.Topics {
		n += len(c.Topics[i].Partitions)
	}
	return n
}

// deny makes the append to the nth partition fail.
func (c *produceCall) deny(n int, err error) {
	if c.denied == nil {
		c.denied = make([]error, c.partitions())
	}
	c.denied[n] = err
}

// Produce handles API 0.
func (b *Broker) Produce(r *rpc.Request) *rpc.Pending {
	c := getProduceCall(b)
	if !c.Decode(r.Body, r.Version, b.Replicas().Intern) {
		c.put()
		r.Response.Fail = errProduce
		return nil
	}
	if p := b.awaitLeadership(r, c); p != nil || r.Response.Fail != nil {
		return p
	}
	return b.admit(r, c)
}

// admit checks the request's transaction, if it has one, and then appends.
func (b *Broker) admit(r *rpc.Request, c *produceCall) *rpc.Pending {
	refused := b.refuse(r, c)
	if c.HasTransactionalID && !refused {
		if p := b.verify(r, c); p != nil || r.Response.Fail != nil {
			return p
		}
	}
	return b.produce(r, c, refused)
}

// produce appends the batches and responds, unless the request was refused as a whole.
func (b *Broker) produce(r *rpc.Request, c *produceCall, refused bool) *rpc.Pending {
	c.pause = b.Quotas.add(b.Quotas.account(quota.Produce, r), float64(r.Size))
	r.Response.Throttle = c.pause
	failed := refused
	if c.Acks == -1 {
		c.acks.Reset(c.partitions(), c.wake)
	}
	n := -1
	for i := range c.Topics {
		if refused {
			break
		}
		t := &c.Topics[i]
		for j := range t.Partitions {
			n++
			p := &t.Partitions[j]
			var denied error
			if len(c.denied) > 0 {
				denied = c.denied[n]
			}
			if err := b.append(r, c, t, p, denied); err != nil {
				failed = true
				b.produceError(r, c, t, p, err)
			}
		}
	}
	if c.Acks == 0 {
		// There is no response to carry an error. Close the connection to make the producer refresh
		// its metadata.
		r.Response.None, r.Response.Close = true, failed
		c.count(r)
		c.put()
		return nil
	}
	if c.Acks == -1 {
		if c.acks.Outstanding() > 0 {
			c.pending = &rpc.Pending{Deadline: r.Received.Add(time.Duration(max(c.TimeoutMs, 0)) * time.Millisecond), Finish: c.finish}
			p := c.pending // once Seal returns false, another request may use c
			if !c.acks.Seal() {
				throttleTime(r) // mutes a client above request_percentage while it waits
				return p
			}
		}
		c.settle(r)
	}
	c.count(r)
	c.ThrottleTimeMs = throttleTime(r)
	r.Response.Buf = c.AppendResponse(r.Response.Buf, r.Version)
	c.put()
	return nil
}

// settle adds the results of the acks to the response, treating any ack that hasn't settled as
// timed out. As in Kafka, the response retains the offsets of the append.
func (c *produceCall) settle(r *rpc.Request) {
	k := 0
	for i := range c.Topics {
		t := &c.Topics[i]
		for j := range t.Partitions {
			ack := c.acked[k]
			k++
			if ack == nil {
				continue
			}
			settled, err := ack.Result()
			if !settled {
				err = kerr.RequestTimedOut
			}
			if err != nil {
				c.broker.produceError(r, c, t, &t.Partitions[j], err)
			}
		}
	}
}

// refuse refuses a request as a whole, under the same conditions as Kafka: if a partition's first
// batch cannot be read, if that batch is transactional but the client did not provide a
// transactional ID it is allowed to use, or if the batches come from multiple transactional
// producers. It reports whether it refused the request.
func (b *Broker) refuse(r *rpc.Request, c *produceCall) bool {
	var err error
	producer := kafka.NoProducerID
	for i := range c.Topics {
		for j := range c.Topics[i].Partitions {
			transactional, e := record.Transactional(c.Topics[i].Partitions[j].Records)
			if e != nil {
				err = e
			} else if transactional && (!c.HasTransactionalID || !b.may(r, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, c.TransactionalID)) {
				err = kerr.TransactionalIDAuthorizationFailed
			} else if transactional {
				if batch, _, _ := record.Next(c.Topics[i].Partitions[j].Records); batch != nil && producer != kafka.NoProducerID && batch.ProducerID() != producer {
					err = kerr.InvalidProducerIDMapping.With("Transactional records contained more than one producer ID")
				} else if batch != nil {
					producer = batch.ProducerID()
				}
			}
			if err != nil {
				break
			}
		}
		if err != nil {
			break
		}
	}
	if err == nil {
		return false
	}
	var k *kerr.Error
	for i := range c.Topics {
		for j := range c.Topics[i].Partitions {
			p := &c.Topics[i].Partitions[j]
			p.ErrorCode = kerr.Code(err)
			if errors.As(err, &k) && k.Text != "" {
				p.ErrorMessage = &k.Text
			}
			if c.Acks == -1 {
				c.acked = append(c.acked, nil)
			}
		}
	}
	return true
}

func (b *Broker) findReplica(r *rpc.Request, t *wire.ProduceTopic, p *wire.ProducePartition) (*replica.Replica, error) {
	if r.Version >= 13 {
		return b.Replicas().LookupID(t.ID, p.Index)
	}
	return b.Replicas().Lookup(t.Name, p.Index)
}

// lookupProduce returns the replica to append to. If the client may not append to this topic, it
// returns both the replica and an error.
func (b *Broker) lookupProduce(r *rpc.Request, t *wire.ProduceTopic, p *wire.ProducePartition) (rep *replica.Replica, err error) {
	rep, err = b.findReplica(r, t, p)
	if err := b.authorizeRecords(r, kmsg.ACLOperationWrite, rep, t.Name, t.ID); err != nil {
		return nil, err
	}
	if err == nil && kafka.IsInternalTopic(rep.Partition().Topic) && r.ClientID != adminClientID {
		err = kerr.InvalidTopicException.With("Cannot append to internal topic %s", rep.Partition().Topic)
	}
	return rep, err
}

// append appends a partition's batches. denied is non-nil if their transaction isn't verified.
func (b *Broker) append(r *rpc.Request, c *produceCall, t *wire.ProduceTopic, p *wire.ProducePartition, denied error) error {
	var ack *replica.Ack
	if c.Acks == -1 {
		c.acked = append(c.acked, nil)
	}
	rep, err := b.lookupProduce(r, t, p)
	switch {
	case rep == nil:
		return err
	case c.Acks < -1 || c.Acks > 1:
		return kerr.InvalidRequiredAcks
	case err != nil:
		return err
	case denied != nil:
		return denied
	}
	if err := record.CheckProduce(r.Version, p.Records); err != nil {
		return err
	}
	rep.Count(replica.Produces, 1)
	c.check = rep.Log().Config().Validation(rep.Partition(), record.Client, r.Received)
	v, err := record.Validate(p.Records, &c.check)
	if err != nil {
		return c.refused(rep, p, err)
	}
	defer v.Release()
	if r.ClientID == adminClientID {
		if err := checkInternal(rep.Partition().Topic, p.Records); err != nil {
			return explained{err}
		}
	}
	for i := range v.Batches {
		if v.Batches[i].Transactional && b.AskTransaction == nil {
			return explained{kerr.InvalidTxnState.With("The transaction coordinator knows no transaction of this producer")}
		}
	}
	if c.Acks == -1 {
		ack = c.acks.Add()
		c.acked[len(c.acked)-1] = ack
	}
	a, err := rep.Append(r.Received, v, replica.AppendOptions{Acks: c.Acks, Origin: record.Client, Since: kafka.NoLeaderEpoch}, ack)
	if err != nil {
		if ack != nil {
			c.acks.Drop(ack)
			c.acked[len(c.acked)-1] = nil
		}
		return c.refused(rep, p, err)
	}
	p.BaseOffset, p.LogAppendTime, p.LogStartOffset = a.FirstOffset, a.LogAppendTime, a.LogStartOffset
	return nil
}

// refused adds the log start offset to the response and returns err. Kafka includes the log start
// offset with every append error except those listed here.
func (c *produceCall) refused(rep *replica.Replica, p *wire.ProducePartition, err error) error {
	switch kerr.Code(err) {
	case kerr.CorruptMessage.Code, kerr.UnknownTopicOrPartition.Code, kerr.NotLeaderOrFollower.Code, kerr.MessageTooLarge.Code, kerr.RecordListTooLarge.Code, kerr.KafkaStorageError.Code:
	default:
		p.LogStartOffset = rep.Log().StartOffset()
		rep.Count(replica.FailedProduces, 1) // Kafka makes the same exceptions here
	}
	return err
}

// explained is an error whose text is sent to the producer. Apart from the texts for individual
// records, Kafka sends no others.
type explained struct{ error }

func (e explained) Unwrap() error { return e.error }

// produceError adds a partition's error to the response, including the refused records and, in
// version 10 and later, the broker to use instead.
func (b *Broker) produceError(r *rpc.Request, c *produceCall, t *wire.ProduceTopic, p *wire.ProducePartition, err error) {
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
	if t == nil {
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
