package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/mirror"
)

// cluster is a client of one cluster. Its methods are safe for concurrent use.
type cluster struct {
	*kgo.Client
	alias string
	conf  *clientconf.Config
	// manual means that the producer sends nothing before a flush.
	manual      bool
	disconnects disconnects
}

// refusal returns the error for a code with the broker's message, or nil for code 0.
func refusal(code int16, message *string) error {
	err := fkerr.TypedErrorForCode(code)
	switch {
	case err == nil:
		return nil
	case message == nil || *message == "":
		return err
	}
	return &explained{err, *message}
}

// ownError turns an error of franz-go into the one that package mirror knows, if there is one.
func ownError(err error) error {
	if _, ok := errors.AsType[*kgo.ErrDataLoss](err); ok {
		return mirror.ErrTruncated
	}
	if code, ok := errors.AsType[*fkerr.Error](err); ok {
		return kerr.ForCode(code.Code)
	}
	return err
}

// explained is an error code with a message of its own.
type explained struct {
	code    *fkerr.Error
	message string
}

func (e *explained) Error() string { return e.code.Message + ": " + e.message }
func (e *explained) Unwrap() error { return e.code }

// isAny reports whether an error is one of several.
func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// topicInfo is the metadata of a topic.
type topicInfo struct {
	id      kafka.TopicID
	leaders []int32 // by partition; -1 if there is none
	err     error
}

// allTopics returns the topics that the client may see, except Kafka's own.
func (c *cluster) allTopics(ctx context.Context) (map[string]topicInfo, error) {
	return c.metadata(ctx, client.LookUpAllTopics())
}

// topics returns those of the named topics that exist.
func (c *cluster) topics(ctx context.Context, names ...string) (map[string]topicInfo, error) {
	return c.metadata(ctx, client.LookUpTopics(names...))
}

func (c *cluster) metadata(ctx context.Context, req *kmsg.MetadataRequest) (map[string]topicInfo, error) {
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("list the topics of %s: %w", c.alias, err)
	}
	out := make(map[string]topicInfo)
	for _, t := range resp.Topics {
		if t.Topic == nil || t.IsInternal || t.ErrorCode == fkerr.UnknownTopicOrPartition.Code {
			continue
		}
		info := topicInfo{t.TopicID, make([]int32, len(t.Partitions)), refusal(t.ErrorCode, nil)}
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(info.leaders) {
				info.leaders[p.Partition] = p.Leader
			}
		}
		out[*t.Topic] = info
	}
	return out, nil
}

// partitions returns the partitions of a topic.
func (t topicInfo) partitions(topic string) []kafka.TopicPartition {
	out := make([]kafka.TopicPartition, len(t.leaders))
	for i := range out {
		out[i] = kafka.TopicPartition{Topic: topic, Partition: int32(i)}
	}
	return out
}

// ensureTopics creates those of the topics that don't exist, and waits until a broker knows them.
func (f *flow) ensureTopics(ctx context.Context, c *cluster, topics ...mirror.NewTopic) error {
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	polls := backoff.Backoff{First: 10 * time.Millisecond, Max: time.Second}
	for pause := polls.First; ; pause = polls.Next(pause) {
		have, err := c.topics(ctx, names...)
		topics = slices.DeleteFunc(topics, func(t mirror.NewTopic) bool { return len(have[t.Name].leaders) > 0 })
		if err != nil || len(topics) == 0 {
			return err
		}
		if err := f.createTopics(ctx, c, topics); err != nil {
			return err
		}
		if err := client.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// createTopics creates as many of the topics as it can, and joins the errors.
func (f *flow) createTopics(ctx context.Context, c *cluster, topics []mirror.NewTopic) (all error) {
	// A controller refuses a request for more than 10,000 records.
	for some := range slices.Chunk(topics, 20) {
		req := kmsg.NewPtrCreateTopicsRequest()
		for _, t := range some {
			rt := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: t.ReplicationFactor}
			for _, name := range slices.Sorted(maps.Keys(t.Configs)) {
				rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(t.Configs[name])})
			}
			req.Topics = append(req.Topics, rt)
		}
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return fmt.Errorf("create topics on %s: %w", c.alias, err)
		}
		for _, t := range resp.Topics {
			err := refusal(t.ErrorCode, t.ErrorMessage)
			if i := slices.IndexFunc(some, func(n mirror.NewTopic) bool { return n.Name == t.Topic }); i >= 0 {
				err = withAdvice(err, some[i])
			}
			if err == nil {
				f.log.Info("created a topic", "cluster", c.alias, "topic", t.Topic)
			} else if !errors.Is(err, fkerr.TopicAlreadyExists) {
				all = errors.Join(all, fmt.Errorf("create the topic %s on %s: %w", t.Topic, c.alias, err))
			}
		}
	}
	return all
}

// withAdvice adds to the refusal of a topic what the mirror's file can do about it.
func withAdvice(err error, t mirror.NewTopic) error {
	const exclude = "add the config to the list in config.properties.exclude, or create the topic yourself"
	switch {
	case errors.Is(err, fkerr.InvalidReplicationFactor):
		return fmt.Errorf("%w Start more brokers, or set %s lower", err, t.FactorKey)
	case errors.Is(err, fkerr.PolicyViolation):
		return fmt.Errorf("%w For another number of replicas, set %s, which is %d. Otherwise %s", err, t.FactorKey, t.ReplicationFactor, exclude)
	case errors.Is(err, fkerr.InvalidConfig):
		return fmt.Errorf("%w; %s", err, exclude)
	}
	return err
}

// configs returns the configs of the topics that it could describe, and joins the errors. With
// names, it returns only those configs.
func (c *cluster) configs(ctx context.Context, topics []string, names ...string) (out map[string][]mirror.TopicConfig, all error) {
	out = make(map[string][]mirror.TopicConfig)
	for some := range slices.Chunk(topics, 500) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names})
		}
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return out, fmt.Errorf("describe topic configs on %s: %w", c.alias, err)
		}
		for _, r := range resp.Resources {
			if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil {
				all = errors.Join(all, fmt.Errorf("describe the configs of %s on %s: %w", r.ResourceName, c.alias, err))
			} else {
				out[r.ResourceName] = r.Configs
			}
		}
	}
	return out, all
}

// The timestamps that stand for the ends of a log.
const (
	logEnd   = -1
	logStart = -2
)

// offsets returns the offsets at a timestamp of the partitions that answer, and the first error.
// With committed, the end of a log is its last stable offset.
func (c *cluster) offsets(ctx context.Context, partitions []kafka.TopicPartition, timestamp int64, committed bool) (map[kafka.TopicPartition]kafka.Offset, error) {
	found, err := c.listOffsets(ctx, partitions, timestamp, committed)
	out := make(map[kafka.TopicPartition]kafka.Offset)
	for tp, l := range found {
		out[tp] = l.offset
	}
	return out, err
}

// listed is an offset with its leader epoch. For the end of a log that is the current one.
type listed struct {
	offset kafka.Offset
	epoch  int32
}

func (c *cluster) listOffsets(ctx context.Context, partitions []kafka.TopicPartition, timestamp int64, committed bool) (out map[kafka.TopicPartition]listed, first error) {
	out = make(map[kafka.TopicPartition]listed)
	if len(partitions) == 0 {
		return out, nil
	}
	for _, shard := range c.RequestSharded(ctx, client.LookUpOffsets(partitions, timestamp, committed)) {
		if shard.Err != nil {
			first = cmp.Or(first, fmt.Errorf("list offsets on %s: %w", c.alias, shard.Err))
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				if err := refusal(p.ErrorCode, nil); err != nil {
					first = cmp.Or(first, fmt.Errorf("list the offsets of %s on %s: %w", tp, c.alias, err))
				} else {
					out[tp] = listed{p.Offset, p.LeaderEpoch}
				}
			}
		}
	}
	if first == nil && len(out) < len(partitions) {
		first = fmt.Errorf("list offsets on %s: a partition is missing in the response", c.alias)
	}
	return out, first
}

// span is a range of offsets. end is exclusive.
type span struct{ start, end kafka.Offset }

// spans returns the offsets of the partitions that answer, and the first error.
func (c *cluster) spans(ctx context.Context, partitions []kafka.TopicPartition, committed bool) (map[kafka.TopicPartition]span, error) {
	starts, startErr := c.offsets(ctx, partitions, logStart, false)
	ends, endErr := c.offsets(ctx, slices.Collect(maps.Keys(starts)), logEnd, committed)
	out := make(map[kafka.TopicPartition]span)
	for tp, end := range ends {
		out[tp] = span{starts[tp], max(starts[tp], end)}
	}
	return out, cmp.Or(startErr, endErr)
}

// epochEnd returns the offset at which a leader epoch ends, or -1 if the leader doesn't know it.
func (c *cluster) epochEnd(ctx context.Context, tp kafka.TopicPartition, epoch int32) (kafka.Offset, error) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: tp.Topic,
		Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: tp.Partition, CurrentLeaderEpoch: -1, LeaderEpoch: epoch}}}}
	resp, err := req.RequestWith(ctx, c)
	if err == nil && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
		p := resp.Topics[0].Partitions[0]
		if err = refusal(p.ErrorCode, nil); err == nil {
			return p.EndOffset, nil
		}
	}
	return -1, fmt.Errorf("look up a leader epoch of %s on %s: %w", tp, c.alias, cmp.Or(err, errors.New("the response lacks the partition")))
}

// internalRecord converts a record for a topic.
func internalRecord(topic string, r mirror.Record) *kgo.Record {
	out := &kgo.Record{Topic: topic, Key: r.Key, Value: r.Value}
	if r.Extra != nil {
		out.Headers = []kgo.RecordHeader{{Key: mirror.HeaderKey, Value: r.Extra}}
	}
	return out
}

// write appends records to an internal topic, and waits until they are acknowledged. It returns
// when ctx ends, even if a request is in flight.
func (c *cluster) write(ctx context.Context, topic string, records ...mirror.Record) error {
	results := make(chan error, len(records))
	for _, r := range records {
		c.Produce(ctx, internalRecord(topic, r), func(_ *kgo.Record, err error) { results <- err })
	}
	var err error
	if c.manual {
		err = c.Flush(ctx)
	}
	for i := 0; i < len(records) && err == nil; i++ {
		select {
		case err = <-results:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if !c.manual && isAny(err, topicReplaced...) {
		c.PurgeTopicsFromProducing(topic)
	}
	if err != nil {
		return fmt.Errorf("write to %s on %s: %w", topic, c.alias, err)
	}
	return nil
}
