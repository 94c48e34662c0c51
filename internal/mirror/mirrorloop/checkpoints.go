package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// checkpointer translates the offsets of groups. It reads the syncs and the earlier checkpoints to
// their ends before each round, so a restart doesn't move a checkpoint backwards.
type checkpointer struct {
	*flow
	turn *turn

	syncs                    mirror.Syncs
	published                mirror.Checkpoints
	syncTail, checkpointTail *tail
	// saved is apart from the copier's positions, which another goroutine reads.
	saved  *positions
	warned map[string]bool // in the last round
	// verified has the partitions that need no Flow.VerifiedLink, until the number of lost
	// connections and of losses in the positions topic differs from interruptions.
	verified      map[kafka.TopicPartition]bool
	interruptions int64
	compared      map[kafka.TopicPartition]mirror.Comparisons // is dropped with verified

	groups []string
	// When the groups were listed, checkpoints written, and offsets committed.
	listed, written, committed time.Time
}

func newCheckpointer(f *flow, t *turn) *checkpointer {
	c := &checkpointer{flow: f, turn: t, saved: newPositions(f), published: make(mirror.Checkpoints), interruptions: -1}
	c.syncTail, c.checkpointTail = f.followSyncs(&c.syncs), f.followCheckpoints(c.published)
	return c
}

// due reports whether a step should run in this round. Rounds never begin exactly on time.
func due(last time.Time, interval time.Duration) bool {
	return interval > 0 && time.Since(last) >= interval/10*9
}

func (c *checkpointer) run(ctx context.Context) error {
	began := time.Now()
	if err := cmp.Or(c.ensureTopics(ctx, c.target, c.Topics.Checkpoints), c.ensureTopics(ctx, c.syncsAdmin(), c.Topics.Syncs)); err != nil {
		return err
	}
	var first error
	if c.listed.IsZero() || due(c.listed, c.RefreshGroups) {
		var groups []string
		if groups, first = c.source.consumerGroups(ctx); first == nil {
			c.groups, c.listed = slices.DeleteFunc(groups, func(g string) bool { return !c.Follows(g) }), began
		}
	}
	here, err := c.source.commits(ctx, c.groups)
	first = cmp.Or(first, err)
	// Without these commits, a translation only stops at more records of other producers.
	there, err := c.target.commits(ctx, c.groups)
	if c.SyncGroupOffsets > 0 {
		first = cmp.Or(first, err)
	}
	if err := cmp.Or(c.checkpointTail.catchUp(ctx, true), c.syncTail.catchUp(ctx, false)); err != nil {
		return err
	}
	progress, err := c.translate(ctx, here, there)
	first = cmp.Or(first, err)
	advances, warned := make(map[string]commits), make(map[string]bool)
	for group := range there {
		advances[group] = make(commits)
	}
	var changed []mirror.Checkpoint
	for _, p := range progress {
		for _, text := range p.Warnings {
			warned[text] = true
			if !c.warned[text] {
				c.log.Warn("a group's offset has no exact translation", "reason", text)
			}
		}
		if cp := p.Checkpoint; cp != nil {
			if p.New {
				changed = append(changed, *cp)
			}
			if p.Commit != nil && advances[cp.Group] != nil {
				advances[cp.Group][cp.TopicPartition] = *p.Commit
			}
		}
	}
	c.warned = warned
	if due(c.written, c.Checkpoints) {
		if err := c.publish(ctx, changed); err != nil {
			return err
		}
		c.written = began
		c.stats.checkpointed(c.keysOf(here), changed, time.Since(began))
	}
	if due(c.committed, c.SyncGroupOffsets) {
		c.committed, first = began, cmp.Or(first, c.advanceGroups(ctx, advances, there))
	}
	return first
}

// keysOf returns the keys of the checkpoints for the source's commits. Unlike the result of
// translate, they include the partitions that don't answer in this round.
func (c *checkpointer) keysOf(here map[string]commits) map[mirror.CheckpointKey]bool {
	keys := make(map[mirror.CheckpointKey]bool)
	for group, offsets := range here {
		for tp := range offsets {
			keys[mirror.CheckpointKey{Group: group, TopicPartition: c.RemotePartition(tp)}] = true
		}
	}
	return keys
}

// translate returns the progress of the groups in the partitions that answer, and the first error.
func (c *checkpointer) translate(ctx context.Context, here, there map[string]commits) ([]mirror.Progress, error) {
	readers := make(map[kafka.TopicPartition][]mirror.Group)
	for group, offsets := range here {
		for tp, commit := range offsets {
			if c.Copies(tp.Topic) {
				readers[tp] = append(readers[tp], mirror.Group{Name: group, Here: commit, There: commitIn(there[group], c.RemotePartition(tp))})
			}
		}
	}
	maps.DeleteFunc(c.verified, func(tp kafka.TopicPartition, _ bool) bool { return readers[tp] == nil })
	maps.DeleteFunc(c.compared, func(tp kafka.TopicPartition, _ mirror.Comparisons) bool { return readers[tp] == nil })
	if len(readers) == 0 {
		return nil, nil
	}
	if err := c.saved.catchUp(ctx, false); err != nil {
		return nil, err
	}
	partitions := client.SortedPartitions(readers)
	both := c.lookAtBoth(ctx, partitions)
	if n := c.source.disconnects.Load() + c.target.disconnects.Load() + c.saved.resets; n != c.interruptions {
		c.interruptions, c.verified = n, make(map[kafka.TopicPartition]bool)
		c.compared = make(map[kafka.TopicPartition]mirror.Comparisons)
	}
	mayCompare := func(tp kafka.TopicPartition) bool {
		_, target, err := both.of(tp)
		return !c.verified[tp] || (err == nil && target.Start > 0)
	}
	if slices.ContainsFunc(partitions, mayCompare) {
		c.markCompacted(ctx, both)
	}
	c.prefetchBoth(ctx, both, c.saved, c.verified)
	type result struct {
		progress []mirror.Progress
		verified bool
		compared mirror.Comparisons
	}
	results, errs := inParallel(partitions, func(tp kafka.TopicPartition) (out result, err error) {
		join := c.VerifiedLink
		if c.verified[tp] {
			join = c.Link
		}
		link, err := c.saved.link(tp, &c.syncs, both, join)
		if errors.Is(err, errNoPartition) {
			return out, nil
		}
		out.verified = err == nil && !link.Diverges()
		if out.verified {
			link.Earlier, out.compared = c.compared[tp], link.Compared
		}
		for i := 0; err == nil && i < len(readers[tp]); i++ {
			var p mirror.Progress
			if p, err = link.Checkpoint(c.published, readers[tp][i]); err == nil {
				out.progress = append(out.progress, p)
			}
		}
		return out, err
	})
	var progress []mirror.Progress
	for i, r := range results {
		progress, c.verified[partitions[i]] = append(progress, r.progress...), r.verified
		c.compared[partitions[i]] = r.compared
	}
	return progress, cmp.Or(errs...)
}

func (c *checkpointer) publish(ctx context.Context, checkpoints []mirror.Checkpoint) error {
	var records, positions, states []mirror.Record
	for _, cp := range checkpoints {
		records = append(records, cp.Record())
		if _, known := c.published[cp.CheckpointKey]; !known {
			positions = append(positions, cp.Position())
		}
	}
	if len(c.published) == 0 && len(records) > 0 {
		states = append(states, mirror.TopicStatus(mirror.CheckpointConnector, c.turn.Task, c.Topics.Checkpoints.Name, time.Now()))
	}
	if !c.turn.leased() {
		return errLeaseOver
	}
	return cmp.Or(c.writer.write(ctx, c.Topics.Checkpoints.Name, records...),
		c.writer.write(ctx, c.Topics.Positions.Name, positions...), c.writer.write(ctx, c.Topics.Status.Name, states...))
}

// advanceGroups commits the checkpoints on the target. The coordinator refuses that for a group
// with members.
func (c *checkpointer) advanceGroups(ctx context.Context, advances, before map[string]commits) (first error) {
	for group, offsets := range advances {
		if len(offsets) == 0 {
			continue
		}
		// A switch or a consumer may have committed during this round.
		now, err := c.target.commits(ctx, []string{group})
		if err == nil && maps.Equal(now[group], before[group]) {
			err = c.target.commit(ctx, group, offsets)
		}
		if !isAny(err, fkerr.UnknownMemberID, fkerr.RebalanceInProgress) {
			first = cmp.Or(first, err)
		}
	}
	return first
}
