package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// plan lists the source topics that are ready to be copied.
type plan struct {
	topics map[string]topicPlan
	// incomplete means that a topic is missing from the plan, and may be ready soon.
	incomplete bool
}

type topicPlan struct {
	id, targetID kafka.TopicID
	partitions   int32 // that exist on both sides
	batchBytes   int   // the largest batch that the copy accepts
}

// defaultBatchBytes is Kafka's default for max.message.bytes.
const defaultBatchBytes = 1048588

// retiredTime is how long a broker may still name the id of a replaced topic. It is a guess.
const retiredTime = 30 * time.Second

// copiedTopics returns the source's topics that the flow copies, and their copies that exist.
func (f *flow) copiedTopics(ctx context.Context) (source, target map[string]topicInfo, err error) {
	if source, err = f.source.allTopics(ctx); err != nil {
		return nil, nil, err
	}
	maps.DeleteFunc(source, func(name string, _ topicInfo) bool { return !f.Copies(name) })
	var names []string
	for name := range source {
		names = append(names, f.Remote(name))
	}
	target, err = f.target.topics(ctx, names...)
	return source, target, err
}

// makePlan looks at both clusters, and creates the topics and partitions that the target lacks.
// With discover, it includes topics that the flow hasn't copied before.
func (f *flow) makePlan(ctx context.Context, discover bool) (plan, error) {
	ctx, cancel := context.WithTimeout(ctx, f.AdminTimeout)
	defer cancel()
	source, target, err := f.copiedTopics(ctx)
	if err != nil {
		return plan{}, err
	}
	f.remember(source, discover)
	p := plan{topics: make(map[string]topicPlan), incomplete: len(source) < len(f.known)}
	var missing, short, ready []string
	var unusable error
	for _, name := range slices.Sorted(maps.Keys(source)) {
		from := source[name]
		to, exists := target[f.Remote(name)]
		switch err := cmp.Or(from.err, to.err); {
		case err != nil:
			unusable = errors.Join(unusable, fmt.Errorf("%s to %s: %w", name, f.Remote(name), err))
		case time.Since(f.retired[from.id]) < retiredTime: // a broker is behind
		case !exists:
			missing = append(missing, name)
		case from.id == to.id && !from.id.IsZero():
			unusable = errors.Join(unusable, fmt.Errorf("%s would be copied into itself; check %s.bootstrap.servers and %s.bootstrap.servers", name, f.Source, f.Target))
		default:
			p.topics[name] = topicPlan{from.id, to.id, int32(min(len(from.leaders), len(to.leaders))), defaultBatchBytes}
			ready = append(ready, f.Remote(name))
			if len(to.leaders) < len(from.leaders) {
				short = append(short, name)
			}
		}
	}
	waiting := 0
	for name, t := range source {
		waiting += max(len(t.leaders), 1) - int(p.topics[name].partitions)
	}

	p.incomplete = p.incomplete || len(p.topics) < len(source) || len(short) > 0
	err = errors.Join(f.createCopies(ctx, missing, source), f.addPartitions(ctx, short, source))
	f.logRetry("copy a topic", unusable)
	f.logRetry("prepare the target", err)
	f.stats.locked(func() { f.stats.flow.Waiting, f.stats.unprepared = waiting, lines(errors.Join(unusable, err)) })
	if f.EmitSyncs {
		if err := f.ensureTopics(ctx, f.syncsAdmin(), f.Topics.Syncs); err != nil {
			f.logRetry("prepare the offset syncs", err)
			p.incomplete = true
		}
	}
	// Without the permission to describe a copy, its limit is probably the default.
	limits, err := f.target.configs(ctx, ready, "max.message.bytes", "segment.bytes")
	if err != nil && !isAny(err, fkerr.TopicAuthorizationFailed, fkerr.UnknownTopicOrPartition) {
		return plan{}, err
	}
	for name, t := range p.topics {
		var sizes []int
		for _, c := range limits[f.Remote(name)] {
			if n, err := strconv.Atoi(*cmp.Or(c.Value, new(""))); err == nil {
				sizes = append(sizes, n)
			}
		}
		if sizes != nil {
			t.batchBytes = slices.Min(sizes)
			p.topics[name] = t
		}
	}
	return p, nil
}

// remember updates the known topics. Without discover it removes the others from source, and keeps
// looking for those that are gone, because they may be created again.
func (f *flow) remember(source map[string]topicInfo, discover bool) {
	if f.known == nil {
		f.known, discover = make(map[string]bool), true
		if f.Copies(mirror.HeartbeatsTopic) { // the flow in the other direction is about to create it
			defer func() { f.known[mirror.HeartbeatsTopic] = len(source[mirror.HeartbeatsTopic].leaders) > 0 }()
		}
	}
	for name, present := range f.known {
		_, exists := source[name]
		if present && !exists {
			f.log.Warn("a topic is gone from the source; its copy stays", "topic", name)
		}
		f.known[name] = exists
		if !present && !exists && discover {
			delete(f.known, name)
		}
	}
	for name := range source {
		if discover {
			f.known[name] = true
		} else if !f.known[name] {
			delete(source, name)
		}
	}
}

func (f *flow) createCopies(ctx context.Context, names []string, source map[string]topicInfo) error {
	// A copy without its source's retention and cleanup policy could lose records.
	configs, err := f.source.configs(ctx, names)
	defaults := f.targetDefaults(ctx, names)
	var topics []mirror.NewTopic
	var notes []mirror.Record
	for _, name := range names {
		if c, ok := configs[name]; ok {
			t := f.NewCopy(name, int32(len(source[name].leaders)), c, defaults)
			topics, notes = append(topics, t), append(notes, mirror.FollowedRecord(t.Name, slices.Sorted(maps.Keys(t.Configs))))
		}
	}
	if f.SyncConfigs > 0 {
		if err := f.writer.write(ctx, f.Topics.Status.Name, notes...); err != nil {
			return err
		}
	}
	return errors.Join(f.createTopics(ctx, f.target, topics), err)
}

// targetDefaults asks which configs the first of some copies would get without overrides. If the
// target doesn't say, the next sync of the configs makes up for it.
func (f *flow) targetDefaults(ctx context.Context, names []string) (defaults []mirror.TopicConfig) {
	if len(names) == 0 {
		return nil
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = true
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: f.Remote(names[0]), NumPartitions: 1, ReplicationFactor: f.ReplicationFactor}}
	resp, err := req.RequestWith(ctx, f.target)
	if err != nil {
		return nil
	}
	for _, t := range resp.Topics {
		for _, c := range t.Configs {
			defaults = append(defaults, mirror.TopicConfig{Name: c.Name, Value: c.Value})
		}
	}
	return defaults
}

func (f *flow) addPartitions(ctx context.Context, names []string, source map[string]topicInfo) (all error) {
	for _, name := range names {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: f.Remote(name), Count: int32(len(source[name].leaders))}}
		resp, err := req.RequestWith(ctx, f.target)
		if err == nil && len(resp.Topics) == 1 {
			err = refusal(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
		}
		if err == nil {
			f.log.Info("added partitions", "topic", f.Remote(name), "partitions", req.Topics[0].Count)
		} else if !errors.Is(err, fkerr.InvalidPartitions) { // another process was faster
			all = errors.Join(all, fmt.Errorf("add partitions to %s on %s: %w", f.Remote(name), f.Target, err))
		}
	}
	return all
}
