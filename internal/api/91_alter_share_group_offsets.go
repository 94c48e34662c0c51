package api

// AlterShareGroupOffsets, version 0 (KIP-932). It sets the start offsets of an empty share group.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// AlterShareGroupOffsets handles API 91.
func (g *Groups) AlterShareGroupOffsets(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if !g.shareProtocol() {
		return refuse(r, req, kerr.UnsupportedVersion)
	}
	if err := g.checkGroup(r, kmsg.ACLOperationRead, req.GroupID); err != nil {
		return refuse(r, req, err)
	}
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	req.Topics, resp.Topics = g.alterable(r, req.Topics)
	p, finish := respondLater(req, resp)
	changed := g.offsetChanges(r, timeline.ResetOffsets, req.GroupID)
	var next *kmsg.InitializeShareGroupStateRequest
	g.Shards.Do(g.Shards.Partition(req.GroupID), func(s *group.Shard, now time.Time, call coordinator.Call) (out coordinator.Result) {
		out, next = s.AlterShareGroupOffsets(now, call, req)
		return out
	}, func(got kmsg.Response, err error) {
		if err == nil {
			resp.Topics = append(resp.Topics, got.(*kmsg.AlterShareGroupOffsetsResponse).Topics...)
		}
		if err != nil || len(next.Topics) == 0 {
			finish(err)
			return
		}
		g.initializeShareState(next, true, func(stored *kmsg.InitializeShareGroupStateResponse, err error) {
			copyInitializationErrors(resp, stored)
			changed.sharesAltered(req, resp, err)
			finish(err)
		})
	})
	return p
}

// alterable returns the topics that exist and that the client may read, each of them once, and the
// answers for the others.
func (g *Groups) alterable(r *rpc.Request, topics []kmsg.AlterShareGroupOffsetsRequestTopic) (allowed []kmsg.AlterShareGroupOffsetsRequestTopic, refused []kmsg.AlterShareGroupOffsetsResponseTopic) {
	type topic = kmsg.AlterShareGroupOffsetsRequestTopic
	topics = mergeTopics(nil, topics, func(t *topic) topicKey { return topicKey{name: t.Topic} },
		func(to, from *topic) { to.Partitions = append(to.Partitions, from.Partitions...) })
	image := g.Broker.Image()
	for _, x := range topics {
		_, err := g.committable(r, image, false, kafka.TopicID{}, x.Topic)
		if err == nil {
			allowed = append(allowed, x)
			continue
		}
		answer, text := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: x.Topic}, kerr.Message(err)
		if t := image.Topic(x.Topic); t != nil {
			answer.TopicID = t.ID
		}
		for _, p := range x.Partitions {
			answer.Partitions = append(answer.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.Code(err), ErrorMessage: text})
		}
		refused = append(refused, answer)
	}
	return allowed, refused
}

func copyInitializationErrors(to *kmsg.AlterShareGroupOffsetsResponse, from *kmsg.InitializeShareGroupStateResponse) {
	type key struct {
		topic     kafka.TopicID
		partition int32
	}
	results := map[key]kmsg.InitializeShareGroupStateResponseTopicPartition{}
	for _, t := range from.Topics {
		for _, p := range t.Partitions {
			results[key{t.TopicID, p.Partition}] = p
		}
	}
	for _, t := range to.Topics {
		for i, p := range t.Partitions {
			if x := results[key{t.TopicID, p.Partition}]; x.ErrorCode != 0 {
				t.Partitions[i] = kmsg.AlterShareGroupOffsetsResponseTopicPartition(x)
			}
		}
	}
}
