package mirrorloop

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"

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

	groups []string
	// When the groups were listed, checkpoints written, and offsets committed.
	listed, written, committed time.Time
}

func newCheckpointer(f *flow, t *turn) *checkpointer {
	c := &checkpointer{flow: f, turn: t, published: make(mirror.Checkpoints)}
	c.syncTail, c.checkpointTail = f.followSyncs(&c.syncs), f.followCheckpoints(c.published)
	return c
}

// due reports whether a step should run in this round. Rounds never begin exactly on time.
func due(last time.Time, interval time.Duration) bool {
	return interval > 0 && time.Since(last) >= interval*9/10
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
	commits, err := c.source.commits(ctx, c.groups)
	first = cmp.Or(first, err)
	if err := cmp.Or(c.checkpointTail.catchUp(ctx, true), c.syncTail.catchUp(ctx, false)); err != nil {
		return err
	}
	current := make(map[string][]mirror.Checkpoint)
	var changed []mirror.Checkpoint
	for group, offsets := range commits {
		for tp, commit := range offsets {
			cp, isNew, ok := c.Checkpoint(c.published, &c.syncs, group, tp, commit)
			if ok {
				current[group] = append(current[group], cp)
			}
			if isNew {
				changed = append(changed, cp)
			}
		}
	}
	if due(c.written, c.Checkpoints) {
		if err := c.publish(ctx, changed); err != nil {
			return err
		}
		c.written = began
		c.stats.checkpointed(current, changed, time.Since(began))
	}
	if due(c.committed, c.SyncGroupOffsets) {
		c.committed, first = began, cmp.Or(first, c.advanceGroups(ctx, current))
	}
	return first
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
func (c *checkpointer) advanceGroups(ctx context.Context, checkpoints map[string][]mirror.Checkpoint) error {
	commits, first := c.target.commits(ctx, slices.Collect(maps.Keys(checkpoints)))
	for group, committed := range commits {
		err := c.target.commit(ctx, group, mirror.Advances(checkpoints[group], committed))
		if !isAny(err, fkerr.UnknownMemberID, fkerr.RebalanceInProgress) {
			first = cmp.Or(first, err)
		}
	}
	return first
}
