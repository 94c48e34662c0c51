package api

// DescribeProducers, version 0 (KIP-664). It returns the producers in a partition's producer state,
// including their open transactions.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DescribeProducers handles API 61.
func (t *Transactions) DescribeProducers(r *rpc.Request) *rpc.Pending {
	var req kmsg.DescribeProducersRequest
	if !decode(r, &req) {
		return nil
	}
	b := t.Broker
	resp := kmsg.NewPtrDescribeProducersResponse()
	count := 0
	for _, in := range req.Topics {
		var refused *kerr.Error
		if why := kafka.CheckTopicName(in.Topic); why != "" {
			refused = kerr.InvalidTopicException.With("Topic name is invalid: %s", why)
		} else if !b.may(r, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, in.Topic) {
			refused = kerr.TopicAuthorizationFailed
		} else if b.Image().Topic(in.Topic) == nil {
			refused = kerr.UnknownTopicOrPartition
		}
		out := kmsg.NewDescribeProducersResponseTopic()
		out.Topic = in.Topic
		for _, id := range in.Partitions {
			p := kmsg.NewDescribeProducersResponseTopicPartition()
			p.Partition = id
			if refused != nil {
				p.ErrorCode, p.ErrorMessage = refused.Code, kerr.Message(refused)
			} else {
				count += b.countProducers(in.Topic, id)
			}
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	}
	if !r.Reserve(rpc.Answer, count*perProducer) {
		return nil
	}
	for _, out := range resp.Topics {
		for i := range out.Partitions {
			if p := &out.Partitions[i]; p.ErrorCode == 0 {
				p.ActiveProducers, p.ErrorCode = b.producers(r, out.Topic, p.Partition)
			}
		}
	}
	respond(r, resp)
	return nil
}

// countProducers waits for the log's lock. A stalled disk can hold that for any time, so the
// request must not have its share of memory yet.
func (b *Broker) countProducers(topic string, partition int32) int {
	rep, err := b.Replicas().Lookup(topic, partition)
	if err != nil {
		return 0
	}
	return rep.CountProducers()
}

func (b *Broker) producers(r *rpc.Request, topic string, partition int32) (all []kmsg.DescribeProducersResponseTopicPartitionActiveProducer, code int16) {
	rep, err := b.Replicas().Lookup(topic, partition)
	if err != nil {
		return nil, kerr.Code(err)
	}
	producers, err := rep.Producers()
	if err != nil {
		causesOf(r).logPartition(topic, partition, err)
		return nil, kerr.Code(err)
	}
	for _, p := range producers {
		a := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
		a.ProducerID, a.ProducerEpoch, a.LastSequence = p.ProducerID, int32(p.ProducerEpoch), p.LastSequence
		a.LastTimestamp, a.CoordinatorEpoch, a.CurrentTxnStartOffset = p.LastTimestamp, p.CoordinatorEpoch, p.CurrentTxnFirstOffset
		all = append(all, a)
	}
	return all, 0
}
