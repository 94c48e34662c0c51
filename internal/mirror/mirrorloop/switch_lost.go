package mirrorloop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// Missing says from where onward the records of a lost partition may not have been copied.
type Missing struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// After is the last source offset that is known to be copied, and Saved when that was noted.
	After kafka.Offset `json:"after"`
	Saved time.Time    `json:"saved"`
	// Behind is the number of offsets that the source was known to have beyond that.
	Behind int64 `json:"behind"`
}

// PlanWithoutSource is like Plan, but uses the last checkpoints on the target.
func (s *Switch) PlanWithoutSource(ctx context.Context, o Order) (*Move, error) {
	f, m, published := s.forward, new(Move), make(mirror.Checkpoints)
	if f.source.ping(ctx, 2*time.Second) == nil {
		m.Risks = append(m.Risks, fmt.Sprintf("%s answers. Check --from, or leave out --source-lost.", f.Source))
	}
	for _, t := range []*tail{f.followCheckpoints(published), &f.positions.tail} {
		if err := t.catchUp(ctx, false); err != nil && !errors.Is(err, errNoTopic) {
			return nil, err
		}
	}
	byGroup := make(map[string]map[kafka.TopicPartition]mirror.Checkpoint)
	for key, c := range published {
		if byGroup[key.Group] == nil {
			byGroup[key.Group] = make(map[kafka.TopicPartition]mirror.Checkpoint)
		}
		byGroup[key.Group][key.TopicPartition] = c
	}
	groups := o.Groups
	if groups == nil {
		groups = slices.DeleteFunc(slices.Sorted(maps.Keys(byGroup)), func(g string) bool { return !f.Follows(g) })
	}
	if len(groups) == 0 {
		return nil, fmt.Errorf("%s on %s has no checkpoints", f.Topics.Checkpoints.Name, f.Target)
	}
	if err := s.await(ctx, m, time.Now().Add(o.Wait), func() ([]string, error) { return members(ctx, groups, f.target) }); err != nil {
		return nil, err
	}
	there, err := f.target.commits(ctx, groups)
	if err != nil {
		return nil, err
	}
	for _, group := range groups {
		if err := f.restore(ctx, m, group, byGroup[group], there[group]); err != nil {
			return nil, err
		}
	}
	m.Notes = append(m.Notes, fmt.Sprintf("Groups and topics that are not listed have no checkpoint. They keep their offsets on %s, or start according to auto.offset.reset.", f.Target))
	for _, tp := range f.positions.partitions() {
		p, saved, err := f.positions.of(tp)
		if name, _ := f.Policy.Original(tp.Topic); err == nil && name != mirror.HeartbeatsTopic && f.Copies(tp.Topic) {
			m.Missing = append(m.Missing, Missing{tp.Topic, tp.Partition, p.Last, saved, max(p.End-p.Next, 0)})
		}
	}
	return m, nil
}

// restore plans a group's offsets from its checkpoints. A partition without one starts at its
// beginning, whatever the consumers' auto.offset.reset says.
func (f *flow) restore(ctx context.Context, m *Move, group string, checkpoints map[kafka.TopicPartition]mirror.Checkpoint, committed commits) error {
	var names []string
	client.ByTopic(slices.Collect(maps.Keys(checkpoints)), func(topic string, _ []int32) { names = append(names, topic) })
	topics, err := f.target.topics(ctx, names...)
	if err != nil {
		return err
	}
	var partitions []kafka.TopicPartition
	for name, t := range topics {
		partitions = append(partitions, t.partitions(name)...)
	}
	if len(partitions) == 0 {
		return fmt.Errorf("%s on %s has no checkpoint of the group %s; set its offsets with kafka-consumer-groups.sh --reset-offsets", f.Topics.Checkpoints.Name, f.Target, group)
	}
	spans, err := f.target.spans(ctx, partitions, false)
	if err != nil {
		return err
	}
	g := GroupMove{Group: group}
	var newest time.Time
	for _, tp := range client.SortedPartitions(spans) {
		c, found := checkpoints[tp]
		if !found {
			c.Upstream = -1
		}
		o := OffsetMove{tp.Topic, tp.Partition, c.Upstream, tp.Topic, c.Downstream, 0, c.Metadata}
		if _, upstream, prefixed := f.Policy.Origin(tp.Topic); prefixed {
			o.Topic = upstream
		}
		rest := spans[tp].from(o.ToOffset)
		o.ToOffset, o.ReadTwice = rest.start, rest.end-rest.start
		if g.Offsets = append(g.Offsets, o); c.Written.After(newest) {
			newest = c.Written
		}
	}
	m.add(g, committed, f.Target)
	m.Notes = append(m.Notes, fmt.Sprintf("The last checkpoint of %s is from %s.", group, newest.Format(time.DateTime)))
	return nil
}
