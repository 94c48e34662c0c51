package api

// This file passes refusals to the log. The server limits their rate.

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// logRefusal logs records that were not appended. p has its part of the response.
func (c *produceCall) logRefusal(r *rpc.Request, p *producePart) {
	appended, isRetried := p.ack != nil, c.Acks != 0 && isRoutine(p.ErrorCode)
	if appended || isRetried || r.Conn.Refusals == nil {
		return
	}
	refusal := rpc.Refusal{Topic: p.topic.Name, Partition: p.Index, Cause: p.err, Acks: c.Acks}
	if r.Version >= 13 {
		if t := c.broker.Image().TopicByID(p.topic.ID); t != nil {
			refusal.Topic = t.Name
		} else {
			refusal.Topic = kafka.TopicID(p.topic.ID).String()
		}
	}
	r.Conn.Refusals.Log(r, refusal)
}

// isRoutine reports whether producers also get an error in a healthy cluster, and then try again.
func isRoutine(code int16) bool {
	switch code {
	case kerr.NotLeaderOrFollower.Code, kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code, kerr.ConcurrentTransactions.Code:
		return true
	}
	return false
}

// logRefusedProducer logs an error of a transaction coordinator, unless that has only moved.
func logRefusedProducer(r *rpc.Request, transactionalID string, code int16) {
	moved := code == kerr.NotCoordinator.Code || code == kerr.CoordinatorLoadInProgress.Code
	if code != 0 && !moved && !isRoutine(code) && r.Conn.Refusals != nil {
		r.Conn.Refusals.Log(r, rpc.Refusal{TransactionalID: transactionalID, Cause: kerr.ForCode(code)})
	}
}

// logRefusedChanges logs the controller's refusals that Kafka logs too.
func logRefusedChanges(r *rpc.Request, resp kmsg.Response) {
	log := func(topic string, partition int32, code int16, message *string) {
		if code != 0 && r.Conn.Refusals != nil {
			r.Conn.Refusals.Log(r, rpc.Refusal{Topic: topic, Partition: partition, Cause: kerr.ForCode(code), Detail: *cmp.Or(message, new(""))})
		}
	}
	switch resp := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		for _, t := range resp.Topics {
			log(t.Topic, -1, t.ErrorCode, t.ErrorMessage)
		}
	case *kmsg.DeleteTopicsResponse:
		for _, t := range resp.Topics {
			log(*cmp.Or(t.Topic, new(kafka.TopicID(t.TopicID).String())), -1, t.ErrorCode, t.ErrorMessage)
		}
	case *kmsg.AlterPartitionAssignmentsResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				log(t.Topic, p.Partition, p.ErrorCode, p.ErrorMessage)
			}
		}
	}
}
