package mirrorloop

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/mirror"
)

// problems returns a sentence for each thing that the task can't copy. The caller holds mu.
func (s *stats) problems(now time.Time) (out []string) {
	for _, p := range s.partitions {
		if p.Stopped || now.Before(p.stoppedUntil) {
			out = append(out, p.reason)
		}
	}
	if s.flow.Task != nil && s.flow.Task.Leads() {
		out = append(out, s.unprepared...)
	}
	slices.Sort(out)
	return append(lines(s.flow.Problem), out...)
}

// publishProblems keeps the task's state in the status topic up to date, for mirror status.
func (c *copier) publishProblems(ctx context.Context) {
	var published, now []string
	for client.Sleep(ctx, time.Second) == nil {
		c.stats.locked(func() { now = c.stats.problems(time.Now()) })
		if slices.Equal(now, published) {
			continue
		}
		err := c.writer.write(ctx, c.Topics.Status.Name, mirror.TaskStateRecord(c.turn.Task, c.turn.memberID, c.turn.generation, now))
		c.logRetry("write the state of the task", err)
		if err == nil {
			published = now
		}
	}
}

// publishedProblems returns the problems of the tasks of some members.
func (f *flow) publishedProblems(ctx context.Context, members []string) (out []string, err error) {
	states := make(map[string]mirror.TaskState)
	t := tail{cluster: f.worker, topic: f.Topics.Status.Name, reset: func() {}, apply: func(r mirror.Record, _ time.Time) {
		if s, ok := mirror.ParseTaskState(r); ok {
			states[string(r.Key)] = s
		}
	}}
	if err := t.catchUp(ctx, false); err != nil && !errors.Is(err, errNoTopic) {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(states)) {
		if s := states[key]; s.Trace != nil && slices.Contains(members, s.Worker) {
			out = append(out, strings.Split(*s.Trace, "\n")...)
		}
	}
	return out, nil
}

// omissions compares what the file asks for with the clusters.
func (f *flow) omissions(ctx context.Context) ([]string, error) {
	topics, err := f.source.allTopics(ctx)
	if err != nil {
		return nil, err
	}
	out, name := f.TopicOmissions(slices.Sorted(maps.Keys(topics))), f.Topics.Positions.Name
	if text := f.CheckPositionsTopic(f.target.cleanupPolicies(ctx, name)[name]); text != "" {
		out = append(out, text)
	}
	if f.Checkpoints > 0 {
		// The job that writes the checkpoints reports the error.
		if groups, err := f.source.consumerGroups(ctx); err == nil {
			out = append(out, f.GroupOmissions(groups)...)
		}
	}
	return out, nil
}

// logOmissions returns a job that logs each omission when it appears.
func (f *flow) logOmissions() func(context.Context) error {
	var logged []string
	return func(ctx context.Context) error {
		now, err := f.omissions(ctx)
		for _, text := range now {
			if !slices.Contains(logged, text) {
				f.log.Warn("the flow doesn't do all that the file asks for", "reason", text)
			}
		}
		if err == nil {
			logged = now
		}
		return err
	}
}
