package mirrorloop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/mirror"
)

// configSync is the job that keeps the configs of copies up to date.
type configSync struct {
	*flow
	followed map[string][]string // mirror.ConfigPlan.Followed by copy, as notes has read it
	notes    tail
}

func newConfigSync(f *flow) *configSync {
	s := &configSync{flow: f, followed: make(map[string][]string)}
	s.notes = tail{cluster: f.worker, topic: f.Topics.Status.Name, reset: func() { clear(s.followed) }, apply: func(r mirror.Record, _ time.Time) {
		if name, keys, ok := mirror.ParseFollowed(r); ok {
			s.followed[name] = keys
		}
	}}
	return s
}

func (s *configSync) run(ctx context.Context) error {
	source, target, err := s.copiedTopics(ctx)
	if err != nil {
		return err
	}
	if err := s.notes.catchUp(ctx, false); err != nil {
		return err
	}
	maps.DeleteFunc(source, func(name string, _ topicInfo) bool { return len(target[s.Remote(name)].leaders) == 0 })
	for names := range slices.Chunk(slices.Sorted(maps.Keys(source)), 200) {
		err = errors.Join(err, s.syncSome(ctx, names))
	}
	return err
}

func (s *configSync) syncSome(ctx context.Context, names []string) error {
	var remotes []string
	for _, name := range names {
		remotes = append(remotes, s.Remote(name))
	}
	from, sourceErr := s.source.configs(ctx, names)
	to, targetErr := s.target.configs(ctx, remotes)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	var notes []mirror.Record
	for i, remote := range remotes {
		if from[names[i]] == nil || to[remote] == nil {
			continue
		}
		plan := s.PlanConfigs(from[names[i]], to[remote], s.followed[remote])
		if !slices.Equal(plan.Followed, s.followed[remote]) {
			notes = append(notes, mirror.FollowedRecord(remote, plan.Followed))
		}
		if plan.Changes != nil {
			req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: remote, Configs: plan.Changes})
		}
	}
	err := s.writer.write(ctx, s.Topics.Status.Name, notes...)
	if err == nil && len(req.Resources) > 0 {
		err = s.alter(ctx, req)
	}
	return errors.Join(sourceErr, targetErr, err)
}

func (s *configSync) alter(ctx context.Context, req *kmsg.IncrementalAlterConfigsRequest) (all error) {
	resp, err := req.RequestWith(ctx, s.target)
	if err != nil {
		return fmt.Errorf("change topic configs on %s: %w", s.Target, err)
	}
	for _, r := range resp.Resources {
		if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil {
			all = errors.Join(all, fmt.Errorf("change the configs of %s on %s: %w", r.ResourceName, s.Target, err))
		} else {
			s.log.Info("changed the configs of a copy", "topic", r.ResourceName)
		}
	}
	return all
}
