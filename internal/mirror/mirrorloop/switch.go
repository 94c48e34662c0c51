package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// Switch moves groups from one cluster to another. It keeps no state in the clusters except the
// offsets that it commits, so it can be repeated.
type Switch struct {
	config *mirror.Config
	// forward leads from the cluster that the groups leave to the other one.
	forward, backward *flow
	// Progress is called while Plan waits.
	Progress func(text string)
}

// NewSwitch prepares a move between two clusters of a config. The caller closes it.
func NewSwitch(c *mirror.Config, from, to string) (s *Switch, err error) {
	s = &Switch{config: c, Progress: func(string) {}}
	if s.forward, err = inspect(c.Flow(from, to)); err != nil {
		return nil, err
	}
	if s.backward, err = inspect(c.Flow(to, from)); err != nil {
		s.forward.close()
		return nil, err
	}
	return s, nil
}

// Close closes all connections.
func (s *Switch) Close() {
	s.forward.close()
	s.backward.close()
}

// SwitchOptions says which groups to move.
type SwitchOptions struct {
	// Groups lists the groups, or is nil for all that the flow follows.
	Groups []string
	// Wait limits the time to wait for members to leave and for the copy to catch up. Afterwards
	// Plan returns what is still in the way as risks.
	Wait time.Duration
}

// ErrNoSource means that the cluster that the groups leave doesn't answer.
var ErrNoSource = errors.New("the cluster doesn't answer")

// Plan waits until the groups can move, and translates their offsets.
func (s *Switch) Plan(ctx context.Context, o SwitchOptions) (*mirror.Move, error) {
	deadline, from := time.Now().Add(o.Wait), s.forward.source
	if err := from.ping(ctx, 10*time.Second); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoSource, err)
	}
	groups, err := s.chooseGroups(ctx, o.Groups)
	if err != nil {
		return nil, err
	}
	m := s.newMove(o)
	if err := s.await(ctx, m, deadline, func() ([]string, error) { return members(ctx, groups, from, s.forward.target) }); err != nil {
		return nil, err
	}
	offsets, err := from.commits(ctx, groups)
	if err != nil {
		return nil, err
	}
	there, err := s.forward.target.commits(ctx, groups)
	if err != nil {
		return nil, err
	}
	steps := make(map[string][]mirror.Step)
	for _, l := range s.legs(m, offsets, there) {
		if err := l.listPartitions(ctx); err != nil {
			return nil, err
		}
		if err := s.await(ctx, m, deadline, func() ([]string, error) { return steadily(ctx, l.behind) }); err != nil {
			return nil, err
		}
		more, err := steadily(ctx, l.steps)
		if err != nil {
			return nil, err
		}
		for group := range more {
			steps[group] = append(steps[group], more[group]...)
		}
	}
	for _, group := range groups {
		if len(steps[group]) == 0 {
			return nil, fmt.Errorf("the group %s has no offsets on %s in topics that %s has too", group, from.alias, s.forward.Target)
		}
		m.Add(group, s.forward.Target, steps[group])
		for _, tp := range client.SortedPartitions(there[group]) {
			if note := s.config.UnmovedOffset(s.forward.Source, s.forward.Target, group, offsets[group], tp, there[group][tp].Offset); note != "" {
				m.Notes = append(m.Notes, note)
			}
		}
	}
	return m, nil
}

// newMove returns a plan that names the groups that an order for all groups leaves out.
func (s *Switch) newMove(o SwitchOptions) *mirror.Move {
	m := new(mirror.Move)
	if o.Groups == nil {
		for _, group := range s.forward.ExcludedGroups() {
			m.Notes = append(m.Notes, group+" doesn't move, because groups.exclude matches it.")
		}
	}
	return m
}

// ping fails if a cluster doesn't answer in time.
func (c *cluster) ping(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := c.topics(ctx)
	return err
}

// chooseGroups returns the named groups, or else all that read a topic that can move.
func (s *Switch) chooseGroups(ctx context.Context, named []string) ([]string, error) {
	if named != nil {
		return named, nil
	}
	groups, err := s.forward.source.consumerGroups(ctx)
	if err != nil {
		return nil, err
	}
	groups = slices.DeleteFunc(groups, func(g string) bool { return !s.forward.Follows(g) })
	offsets, err := s.forward.source.commits(ctx, groups)
	groups = slices.DeleteFunc(groups, func(g string) bool {
		return !slices.ContainsFunc(client.SortedPartitions(offsets[g]), func(tp kafka.TopicPartition) bool {
			_, ok := s.config.Route(s.forward.Source, s.forward.Target, tp.Topic)
			return ok
		})
	})
	if err == nil && len(groups) == 0 {
		err = fmt.Errorf("no group on %s reads a topic that %s has too", s.forward.Source, s.forward.Target)
	}
	return groups, err
}

// members returns a sentence for each cluster on which some of the groups have members.
func members(ctx context.Context, groups []string, clusters ...*cluster) (obstacles []string, err error) {
	for _, c := range clusters {
		active, err := c.activeGroups(ctx, groups)
		if err != nil {
			return nil, err
		}
		if len(active) > 0 {
			obstacles = append(obstacles, fmt.Sprintf("Consumers of %s run on %s. Stop them.", strings.Join(active, ", "), c.alias))
		}
	}
	return obstacles, nil
}

// await waits until check finds no obstacle. At the deadline, the obstacles become risks.
func (s *Switch) await(ctx context.Context, m *mirror.Move, deadline time.Time, check func() ([]string, error)) error {
	polls := backoff.Backoff{First: 50 * time.Millisecond, Max: 500 * time.Millisecond}
	for pause := polls.First; ; pause = polls.Next(pause) {
		obstacles, err := check()
		if err != nil || len(obstacles) == 0 || !time.Now().Before(deadline) {
			m.Risks = append(m.Risks, obstacles...)
			return err
		}
		s.Progress(obstacles[0])
		if err := client.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// Commit sets the offsets of a move. It tries all groups, and returns those that it has moved.
func (s *Switch) Commit(ctx context.Context, m *mirror.Move) (moved []string, first error) {
	for _, g := range m.Groups {
		err := s.forward.target.commit(ctx, g.Group, g.Commits())
		first = cmp.Or(first, err)
		if err == nil {
			moved = append(moved, g.Group)
		}
	}
	return moved, first
}
