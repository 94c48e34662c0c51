package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// NewTopic returns a topic for a CreateTopics request. The format of configs is KEY=VALUE, or KEY
// for a null value.
func NewTopic(name string, partitions int32, replicas int16, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, replicas
	for _, c := range configs {
		k, v, ok := strings.Cut(c, "=")
		tc := kmsg.NewCreateTopicsRequestTopicConfig()
		tc.Name = k
		if ok {
			tc.Value = &v
		}
		t.Configs = append(t.Configs, tc)
	}
	return t
}

// NewTopicOn is like NewTopic, for a topic with one partition on some brokers.
func NewTopicOn(name string, replicas []int32, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := NewTopic(name, -1, -1, configs...)
	t.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}
	return t
}

// CreateTopics returns a request that creates topics, with a timeout of 30 seconds.
func CreateTopics(topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	q := kmsg.NewPtrCreateTopicsRequest()
	q.TimeoutMillis, q.Topics = 30_000, topics
	return q
}

// EnsureTopics asks for topics until they all exist. A topic that exists already counts, because an
// attempt that timed out may have created it.
func EnsureTopics(ctx context.Context, client *kgo.Client, topics ...kmsg.CreateTopicsRequestTopic) error {
	return wait.Poll(func() error {
		resp, err := CreateTopics(topics...).RequestWith(ctx, client)
		if err != nil {
			return fmt.Errorf("create topics: %w", err)
		}
		for _, t := range resp.Topics {
			if t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code {
				err = errors.Join(err, fmt.Errorf("create %s: %w", t.Topic, kerr.ErrorForCode(t.ErrorCode)))
			}
		}
		return err
	})
}
