package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

// tieredFacts implements tieredplan.Facts.
type tieredFacts struct{ *tieredTool }

// parallelManifests is a guess. It hides the store's latency.
const parallelManifests = 32

func (t tieredFacts) Manifests(all []*tieredplan.Stored) (entries []*tiered.Segment, errs []error) {
	failed := func(err error) bool {
		return err != nil && !errors.Is(err, tiered.ErrUnreadable) && !errors.Is(err, tiered.ErrMissing)
	}
	for some := range slices.Chunk(all, parallelManifests) {
		found, failures := make([]*tiered.Segment, len(some)), make([]error, len(some))
		var reading sync.WaitGroup
		for i, f := range some {
			reading.Go(func() { found[i], failures[i] = t.store.Entry(t.Env.Context, t.objects[f.ID]) })
		}
		reading.Wait()
		entries, errs = append(entries, found...), append(errs, failures...)
		if slices.ContainsFunc(failures, failed) {
			break
		}
	}
	return entries, errs
}

func (t tieredFacts) Verify(s *tiered.Segment) error { return t.store.Verify(t.Env.Context, s) }

func (t tieredFacts) History(s *tiered.Segment) (tiered.History, error) {
	return t.reader.History(t.Env.Context, s)
}

func (t tieredFacts) Batch(s *tiered.Segment, offset kafka.Offset) (*tieredplan.Batch, error) {
	b, err := t.reader.Batch(t.Env.Context, s, offset)
	if b == nil {
		return nil, err
	}
	return &tieredplan.Batch{CRC: b.CRC(), Empty: b.Count() == 0}, err
}

func (t tieredFacts) OpenAfter(v *tiered.View, last kafka.Offset) (open []tieredplan.Transaction, _ error) {
	producers, err := t.reader.OpenAfter(t.Env.Context, v, last)
	for _, p := range producers {
		open = append(open, tieredplan.Transaction{Producer: p.ProducerID, First: p.TxnFirstOffset})
	}
	return open, err
}

// topicsPerRequest keeps a response small. The value is a guess.
const topicsPerRequest = 2000

// TieredTopics reads the configs of the chosen topics. The user need not see those of a topic
// without segments in the bucket.
func (t tieredFacts) TieredTopics() (map[string]bool, error) {
	hasSegments, needed, isTiered := map[kafka.TopicID]bool{}, map[string]bool{}, map[string]bool{}
	for _, f := range t.Stored { // any order
		hasSegments[f.Partition.TopicID] = true
	}
	const key = "remote.storage.enable"
	var resources []kmsg.DescribeConfigsRequestResource
	for id, topic := range t.Topics { // any order
		if name := *topic.Topic; (t.Topic == "" || name == t.Topic) && !isBrokersTopic(name) {
			resources = append(resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: []string{key}})
			needed[name] = hasSegments[id] || t.Topic != ""
		}
	}
	for some := range slices.Chunk(resources, topicsPerRequest) {
		resp, err := t.Admin.Any("describeConfigs", &kmsg.DescribeConfigsRequest{Resources: some})
		if err != nil {
			return nil, fmt.Errorf("describe the configs of topic %s: %w", some[0].ResourceName, err)
		}
		for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			if err := client.CodeError(r.ErrorCode, r.ErrorMessage); err != nil && (needed[r.ResourceName] || !client.Denied(err)) {
				return nil, fmt.Errorf("describe the configs of topic %s: %w", r.ResourceName, err)
			}
			isTiered[r.ResourceName] = slices.ContainsFunc(r.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
				return c.Name == key && tool.OrNull(c.Value) == "true"
			})
		}
	}
	return isTiered, nil
}

func (t tieredFacts) Bounds(p *tieredplan.Partition) (start, end kafka.Offset, _ error) {
	logs, err := t.logsOf(p.Name())
	if err != nil {
		return 0, 0, err
	}
	return logs[p.Name()].Start, logs[p.Name()].End, nil
}

func (t tieredFacts) LeaderLog(p *tieredplan.Partition) (*tiered.LeaderLog, error) {
	const earliest, earliestLocal = -2, -4
	tp := p.Name()
	start := t.Admin.ListOffsets([]kafka.TopicPartition{tp}, earliest)[tp]
	local := t.Admin.ListOffsets([]kafka.TopicPartition{tp}, earliestLocal)[tp]
	if err := cmp.Or(start.Err, local.Err); err != nil {
		return nil, err
	}
	h, err := tiered.AskHistory(kafka.LeaderEpoch(p.State.LeaderEpoch), func(epoch kafka.LeaderEpoch) (kafka.OffsetAndEpoch, error) { return t.endOfEpoch(p, epoch) })
	if err != nil {
		return nil, err
	}
	return &tiered.LeaderLog{Start: start.Offset, LocalStart: local.Offset, History: h}, nil
}

func (t tieredFacts) endOfEpoch(p *tieredplan.Partition, epoch kafka.LeaderEpoch) (end kafka.OffsetAndEpoch, _ error) {
	req, q := kmsg.NewPtrOffsetForLeaderEpochRequest(), kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	req.ReplicaID, q.Partition, q.CurrentLeaderEpoch, q.LeaderEpoch = -1, p.Index, p.State.LeaderEpoch, int32(epoch)
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: p.Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{q}}}
	resp, err := t.Admin.Leader(p.State.Leader, req)
	if err != nil {
		return end, err
	}
	topics := resp.(*kmsg.OffsetForLeaderEpochResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return end, errors.New("the response lacks the partition")
	}
	a := topics[0].Partitions[0]
	if a.ErrorCode != 0 {
		return end, fmt.Errorf("%w; if the leader has just changed, repeat the command", kerr.ForCode(a.ErrorCode))
	}
	return kafka.OffsetAndEpoch{Offset: a.EndOffset, Epoch: kafka.LeaderEpoch(a.LeaderEpoch)}, nil
}

func (t tieredFacts) Replica(broker int32, p *tieredplan.Partition) (tieredmsg.Resumption, error) {
	return t.ask(broker, p, nil)
}

func (t tieredFacts) Groups() []*tieredplan.Group { return t.groups() }
