package sim

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/history"
)

// inFlight is the maximum number of batches that an idempotent producer may have in flight.
const inFlight = 5

// idempotent is a producer that assigns sequence numbers to its batches and sends several at a time
// to a single partition. After an error, it resends all unacknowledged batches in the same order.
// The checks are:
//
//	E1: each of its records is in the log once and in order
//	E2: a resent batch is recognized, and acknowledged with its original offset (D1)
type idempotent struct {
	app
	partition int32

	producer kafka.ProducerID // -1 before it has one
	next     int32            // sequence number
	// known is set if a batch has been acknowledged. Before that, only one is sent at a time,
	// because a leader accepts any sequence number from an unknown producer.
	known   bool
	client  int          // in the history; a new one for each producer id
	batches []*sequenced // not acknowledged yet
	waiting int          // requests without a response
	failed  bool         // send everything again when waiting is 0
}

// sequenced is a batch of an idempotent producer.
type sequenced struct {
	id    uint64
	op    *history.Op
	bytes []byte
	// The leader that first received the batch. It must recognize the batch for as long as it
	// leads.
	leader kafka.BrokerID
	epoch  kafka.LeaderEpoch
	// again is set if the batch was resent. New batches wait until it is acknowledged because the
	// leader only remembers the last five.
	again bool
}

func (d *partitions) startIdempotent() {
	d.sent = map[uint64]kafka.ProducerID{}
	for i := range d.cfg.Idempotent {
		p := &idempotent{app: d.newApp(outside + 40 + kafka.BrokerID(i)), partition: int32(i % d.cfg.Partitions), producer: kafka.NoProducerID}
		d.c.w.After(3*time.Second, p.step)
	}
}

// pace returns the time between two steps of a producer with an id.
func (d *partitions) pace(r *rand.Rand) time.Duration {
	pause := time.Duration(10+r.IntN(100)) * time.Millisecond
	if d.c.cfg.Brief && d.c.calm && (d.txns == nil || d.txns.calm > 0) {
		return 4 * pause
	}
	return pause
}

// step sends whatever is due and schedules the next step.
func (p *idempotent) step() {
	w := p.d.c.w
	r := w.Rand("idempotent")
	if w.Now.After(p.d.until) {
		return
	}
	w.After(p.d.pace(r), p.step)
	n := p.d.leader(p.partition)
	switch {
	case n == nil || (p.failed && p.waiting > 0):
	case p.producer == kafka.NoProducerID:
		if p.waiting == 0 {
			p.init(n)
		}
	case p.failed:
		p.failed = false
		p.d.c.Stats["batches sent again"] += len(p.batches)
		for _, b := range p.batches {
			b.again = true
			p.send(n, b)
		}
	case len(p.batches) == 0 || (len(p.batches) < inFlight && p.known && !p.batches[0].again):
		p.send(n, p.batch(n))
	}
}

func (p *idempotent) ask(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error)) {
	k := p.to(to)
	if p.d.cfg.Hints {
		k.software = franzGo
	}
	p.waiting++
	k.request(req, 0, timeout, func(m kmsg.Response, err error) {
		p.waiting--
		done(m, err)
	})
}

func (p *idempotent) init(n *raftNode) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.ProducerID, req.ProducerEpoch = kafka.NoProducerID, kafka.NoProducerEpoch
	p.ask(n.id, atMost{req, 5}, 5*time.Second, func(m kmsg.Response, err error) {
		if resp, _ := m.(*kmsg.InitProducerIDResponse); err == nil && resp.ErrorCode == 0 {
			p.producer, p.next, p.batches, p.known, p.client = resp.ProducerID, 0, nil, false, p.d.recorder.client()
		}
	})
}

func (p *idempotent) batch(n *raftNode) *sequenced {
	w := p.d.c.w
	p.d.produced++
	s := &sequenced{id: p.d.produced, leader: n.id}
	if r, err := n.broker.replicas.Lookup(topicName, p.partition); err == nil {
		_, s.epoch = r.Leads()
	}
	o := record.DefaultBatchOptions(0)
	o.ProducerID, o.ProducerEpoch, o.BaseSequence = p.producer, 0, p.next
	s.bytes = batchOf(o, w.Now, p.d.uniqueKey(s.id), binary.BigEndian.AppendUint64(nil, s.id))
	p.next++
	p.batches = append(p.batches, s)
	p.d.sent[s.id] = p.producer
	s.op = p.d.recorder.send(p.client, 0, p.partition, s.id)
	return s
}

func (p *idempotent) send(n *raftNode, s *sequenced) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 2000
	req.Topics = toPartition(topicName, p.partition, s.bytes)
	p.d.late(p.id, n.id, atMost{req, 12})
	first := len(p.batches) > 0 && p.batches[0] == s
	p.ask(n.id, atMost{req, 12}, 5*time.Second, func(m kmsg.Response, err error) {
		resp, _ := m.(*kmsg.ProduceResponse)
		if err != nil {
			p.d.c.w.Log("producer %d sent record %d to n%d: %v", p.producer, s.id, n.id, err)
			p.failed = true
			return
		}
		q := &resp.Topics[0].Partitions[0]
		p.d.c.w.Log("producer %d sent record %d to n%d: error %d, offset %d", p.producer, s.id, n.id, q.ErrorCode, q.BaseOffset)
		for _, b := range resp.Brokers {
			if b.Host != p.d.c.node(kafka.BrokerID(b.NodeID)).endpoint().Host {
				p.d.c.Stats["batches refused for an alias"]++
			}
		}
		i := slices.Index(p.batches, s)
		switch {
		case q.ErrorCode == 0:
			p.d.acked(p.partition, q.BaseOffset, s.id)
			p.d.recorder.sent(s.op, q.BaseOffset)
			p.d.c.Stats["idempotent acks"]++
			if i >= 0 {
				p.known = true
				p.batches = slices.Delete(p.batches, i, i+1)
			}
		case q.ErrorCode == kerr.OutOfOrderSequenceNumber.Code && first:
			// The batch before this one is committed, so this one can only be refused by a former
			// leader or by one that has loaded its producers from a snapshot, which contains only
			// the last batch of each.
			leads, epoch := false, kafka.LeaderEpoch(0)
			if r := n.replicaOf(topicName, p.partition); r != nil {
				leads, epoch = r.Leads()
			}
			if leads && n.id == s.leader && epoch == s.epoch && p.d.leadsNewest(n, topicName, p.partition) {
				p.d.c.w.Fail("E2", "node %d refuses record %d of producer %d as out of order", n.id, s.id, p.producer)
			}
			p.d.c.Stats["producers that began again"]++
			p.producer, p.failed = kafka.NoProducerID, false
		default:
			p.failed = true
		}
	})
}

// once checks that the records of idempotent producers are in the log once and in order.
func (d *partitions) once() {
	for id := range int32(d.cfg.Partitions) {
		last := map[kafka.ProducerID]uint64{}
		for _, e := range d.committed[id] {
			who, ok := d.sent[e.id]
			if !ok {
				continue
			}
			if e.id <= last[who] {
				d.c.w.Fail("E1", "record %d of producer %d follows record %d in partition %d", e.id, who, last[who], id)
			}
			last[who] = e.id
		}
	}
}
