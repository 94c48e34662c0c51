package api

// DeleteRecords, versions 0 to 2 (KIP-107). It advances the log start offsets of partitions and
// responds once all live replicas have stored them.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// minDeletionWait is the shortest wait for partitions with one replica. Kafka answers those at
// once, whatever the timeout, so a client may not allow for a write. The value is a guess.
const minDeletionWait = time.Second

// deletion is one partition of a DeleteRecords request, with its result.
type deletion struct {
	topic     string
	partition int32
	replica   *replica.Replica
	ack       *replica.Ack
	low       kafka.Offset
	err       error
}

// DeleteRecords handles API 21.
func (b *Broker) DeleteRecords(r *rpc.Request) *rpc.Pending {
	var req kmsg.DeleteRecordsRequest
	if !decode(r, &req) {
		return nil
	}
	// If a partition is listed twice, the last offset counts, as in Kafka.
	var order []deletion
	at := make(map[kafka.TopicPartition]int)
	offsets := make(map[kafka.TopicPartition]kafka.Offset)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if _, twice := at[tp]; !twice {
				at[tp] = len(order)
				order = append(order, deletion{topic: t.Topic, partition: p.Partition, low: kafka.NoOffset})
			}
			offsets[tp] = p.Offset
		}
	}
	var events []timeline.Event
	acks := new(replica.Acks)
	var p *rpc.Pending
	acks.Reset(len(order), func() { p.Complete() })
	for i := range order {
		d := &order[i]
		d.replica, d.err = b.deletable(r, d.topic, d.partition)
		if d.err != nil {
			continue
		}
		offset := offsets[kafka.TopicPartition{Topic: d.topic, Partition: d.partition}]
		d.err = b.checkPurge(r, d.replica, offset)
		if d.err != nil {
			continue
		}
		was := d.replica.Log().LogStartOffset()
		d.ack = acks.Add()
		d.low, d.err = d.replica.DeleteRecords(r.Received, offset, d.ack)
		if d.err != nil {
			acks.Drop(d.ack)
			d.ack = nil
		} else if is := d.replica.Log().LogStartOffset(); is > was {
			events = append(events, timeline.OfPartition(timeline.DeleteRecords, d.topic, d.partition, offsetText(was), offsetText(is)))
		}
	}
	changesOf(b.Journal, r).record(events...)
	timeout := time.Duration(max(req.TimeoutMillis, 0)) * time.Millisecond
	if !slices.ContainsFunc(order, func(d deletion) bool { return d.ack != nil && d.replica.Replicated() }) {
		timeout = max(timeout, minDeletionWait)
	}
	p = &rpc.Pending{
		Deadline: r.Received.Add(timeout),
		Finish:   func(r *rpc.Request, _ bool) { respondDeletions(r, order) },
	}
	if acks.Seal() {
		respondDeletions(r, order)
		return nil
	}
	return p
}

// deletable returns a partition's replica if its records may be deleted.
func (b *Broker) deletable(r *rpc.Request, topic string, partition int32) (*replica.Replica, error) {
	if err := b.Authorize.topic(r, kmsg.ACLOperationDelete, topic); err != nil {
		return nil, err
	}
	if t := b.Image().Topic(topic); t == nil || !t.Has(partition) {
		return nil, kerr.UnknownTopicOrPartition
	}
	if kafka.IsInternalTopic(topic) {
		return nil, kerr.InvalidTopicException.With("Cannot delete records of internal topic %s", topic)
	}
	if err := safeguard.CheckCatalog(b.Image(), topic); err != nil {
		return nil, err
	}
	return b.Replicas().Lookup(topic, partition)
}

func respondDeletions(r *rpc.Request, order []deletion) {
	resp := kmsg.NewPtrDeleteRecordsResponse()
	topics := make(map[string]int)
	for i := range order {
		d := &order[i]
		d.settle()
		n, ok := topics[d.topic]
		if !ok {
			n = len(resp.Topics)
			topics[d.topic] = n
			rt := kmsg.NewDeleteRecordsResponseTopic()
			rt.Topic = d.topic
			resp.Topics = append(resp.Topics, rt)
		}
		rp := kmsg.NewDeleteRecordsResponseTopicPartition()
		causesOf(r).logPartition(d.topic, d.partition, d.err)
		rp.Partition, rp.LowWatermark, rp.ErrorCode = d.partition, d.low, kerr.Code(d.err)
		resp.Topics[n].Partitions = append(resp.Topics[n].Partitions, rp)
	}
	respond(r, resp)
}

// settle adds the result of waiting for the replicas.
func (d *deletion) settle() {
	if d.ack == nil {
		return
	}
	settled, err := d.ack.Result()
	switch {
	case !settled:
		d.err = kerr.RequestTimedOut // the response keeps the initial low watermark
	case err != nil:
		d.low, d.err = kafka.NoOffset, err
	default:
		if low, err := d.replica.LowWatermark(); err == nil {
			d.low = low
		}
	}
}
