package mirrorloop

import (
	"cmp"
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

// PlanWithoutSource is like Plan, but uses the last checkpoints on the target.
func (s *Switch) PlanWithoutSource(ctx context.Context, o SwitchOptions) (*mirror.Move, error) {
	f, m, published := s.forward, s.newMove(o), make(mirror.Checkpoints)
	if f.source.ping(ctx, 2*time.Second) == nil {
		m.Risks = append(m.Risks, fmt.Sprintf("%s answers. Check --from, or leave out --source-lost.", f.Source))
	}
	for _, t := range []*tail{f.followCheckpoints(published), &f.positions.tail} {
		if err := t.catchUp(ctx, false); err != nil && !errors.Is(err, errNoTopic) {
			return nil, err
		}
	}
	byGroup := make(map[string]mirror.Checkpoints)
	for key, c := range published {
		if f.Remote(f.Upstream(key.Topic)) != key.Topic {
			continue // it is from before a change of the policy
		}
		if byGroup[key.Group] == nil {
			byGroup[key.Group] = make(mirror.Checkpoints)
		}
		byGroup[key.Group][key] = c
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
		if err := f.planFromCheckpoints(ctx, m, group, byGroup[group], there[group]); err != nil {
			return nil, err
		}
	}
	m.Notes = append(m.Notes, fmt.Sprintf("Groups and topics that are not listed have no checkpoint. They keep their offsets on %s, or start according to auto.offset.reset.", f.Target))
	m.Notes = append(m.Notes, fmt.Sprintf("Without %s, the copies can't be compared with it, and a reset of a group after its last checkpoint is unknown.", f.Source))
	for _, tp := range f.positions.partitions() {
		p, saved, err := f.positions.of(tp)
		if name, _ := f.Policy.Original(tp.Topic); err == nil && name != mirror.HeartbeatsTopic && f.Copies(tp.Topic) {
			m.Missing = append(m.Missing, mirror.Missing{Topic: tp.Topic, Partition: tp.Partition, After: p.Last, Saved: saved, Behind: max(p.End-p.Next, 0)})
		}
	}
	return m, nil
}

// planFromCheckpoints plans a group's offsets from its checkpoints.
func (f *flow) planFromCheckpoints(ctx context.Context, m *mirror.Move, group string, checkpoints mirror.Checkpoints, committed commits) error {
	var known []kafka.TopicPartition
	var newest time.Time
	for key, c := range checkpoints {
		known = append(known, key.TopicPartition)
		if c.Written.After(newest) {
			newest = c.Written
		}
	}
	topics, err := f.target.topics(ctx, topicsOf(known)...)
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
	copies, err := steadily(ctx, func(ctx context.Context) (logs, error) { return f.copies.look(ctx, partitions) })
	if err != nil {
		return err
	}
	upstream := func(remote kafka.TopicPartition) kafka.TopicPartition {
		return kafka.TopicPartition{Topic: f.Upstream(remote.Topic), Partition: remote.Partition}
	}
	f.copies.prefetch(ctx, copies, func(remote kafka.TopicPartition) mirror.KnownRecord {
		position, _, _ := f.positions.of(upstream(remote))
		return position.Copy.LastCopied[mirror.Downstream]
	})
	steps, errs := inParallel(client.SortedPartitions(copies), func(remote kafka.TopicPartition) (mirror.Step, error) {
		tp := upstream(remote)
		position, _, _ := f.positions.of(tp) // without one, SwitchWithoutSource warns
		link, err := f.VerifiedLink(tp, position, nil, nil, copies[remote])
		if err != nil {
			return mirror.Step{}, err
		}
		return link.SwitchWithoutSource(checkpoints, mirror.Group{Name: group, There: commitIn(committed, remote)})
	})
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	m.Add(group, f.Target, steps)
	m.Notes = append(m.Notes, fmt.Sprintf("The last checkpoint of %s is from %s.", group, newest.Format(time.DateTime)))
	return nil
}
