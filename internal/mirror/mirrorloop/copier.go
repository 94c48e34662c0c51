package mirrorloop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// copier copies the partitions of a task during one generation of the group.
type copier struct {
	*flow
	turn   *turn
	paused map[kafka.TopicPartition]suspension
	writes map[kafka.TopicPartition]*mirror.Writes
	// awaited has the chunks whose producers still repeat a write, after their session has ended.
	awaited     map[kafka.TopicPartition]*chunk
	background  sync.WaitGroup
	batchLimits mirror.BatchLimits
	// announced has the source topics for whose copy a status record was written.
	announced map[string]bool
	// discovered is when a plan last included new topics.
	discovered time.Time
}

// suspension keeps a failed partition out of the sessions, so that the others go on.
type suspension struct {
	until time.Time
	pause time.Duration
}

func newCopier(f *flow, t *turn) *copier {
	return &copier{flow: f, turn: t, paused: make(map[kafka.TopicPartition]suspension), batchLimits: make(mirror.BatchLimits), announced: make(map[string]bool),
		writes: make(map[kafka.TopicPartition]*mirror.Writes), awaited: make(map[kafka.TopicPartition]*chunk)}
}

func (c *copier) run(ctx context.Context) {
	defer c.background.Wait()
	c.background.Go(func() { c.publishProblems(ctx) })
	c.retry(ctx, "copy", func() error {
		err := c.runSession(ctx)
		c.stats.setProblem(err)
		return err
	})
	last, cancel := context.WithTimeout(c.turn.grace, time.Second)
	defer cancel()
	_ = c.syncWriter.Flush(last) // without the last syncs, groups read some records twice
}

func (c *copier) runSession(ctx context.Context) error {
	p, err := c.nextPlan(ctx)
	if err != nil {
		return err
	}
	c.forgetDeleted()
	s := &session{copier: c, plan: p, replan: make(chan struct{}, 1)}
	defer s.close(ctx)
	ctx, end := context.WithCancel(ctx)
	defer end()
	if err := s.open(ctx); err != nil {
		return err
	}
	c.stats.setProblem(nil)
	var wg sync.WaitGroup
	retryAt := s.retryAt()
	wg.Go(func() {
		c.watch(ctx, p, retryAt, s.replan)
		end()
	})
	wg.Go(func() {
		if client.Sleep(ctx, time.Minute) == nil {
			c.followPositions(ctx)
		}
	})
	defer wg.Wait()
	defer end()
	return s.run(ctx)
}

// forgetDeleted drops the entries of topics that the flow no longer looks for. No session may run.
// Such a topic may only be hidden, so a write that can still arrive and a stop at a gap stay.
func (c *copier) forgetDeleted() {
	deleted := func(topic string) bool {
		_, known := c.known[topic]
		return !known
	}
	maps.DeleteFunc(c.writes, func(tp kafka.TopicPartition, _ *mirror.Writes) bool { return deleted(tp.Topic) && c.awaited[tp] == nil })
	maps.DeleteFunc(c.paused, func(tp kafka.TopicPartition, _ suspension) bool { return deleted(tp.Topic) })
	maps.DeleteFunc(c.batchLimits, func(topic string, _ int) bool { return deleted(topic) })
	maps.DeleteFunc(c.announced, func(topic string, _ bool) bool { return deleted(topic) })
	maps.DeleteFunc(c.retired, func(_ kafka.TopicID, at time.Time) bool { return time.Since(at) >= retiredTime })
}

func (c *copier) nextPlan(ctx context.Context) (plan, error) {
	discover := c.RefreshTopics > 0 && time.Since(c.discovered) >= c.RefreshTopics
	began := time.Now()
	p, err := c.makePlan(ctx, discover)
	if err == nil && discover {
		c.discovered = began
	}
	return p, err
}

// watch returns when the plan has changed, at retryAt unless that is zero, or when ctx ends. A
// message in replan makes it look soon.
func (c *copier) watch(ctx context.Context, current plan, retryAt time.Time, replan <-chan struct{}) {
	polls := backoff.Backoff{First: 20 * time.Millisecond, Max: 5 * time.Second}
	if !retryAt.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, retryAt)
		defer cancel()
	}
	incomplete := current.incomplete
	for pause := polls.First; client.Sleep(ctx, pause) == nil; pause = polls.Next(pause) {
		var refresh <-chan time.Time
		if c.RefreshTopics > 0 {
			refresh = time.After(time.Until(c.discovered.Add(c.RefreshTopics)))
		}
		if c.syncsReplaced.Load() {
			return // the next session writes the syncs again
		}
		if !incomplete {
			select {
			case <-time.After(time.Second):
				pause = polls.First
				continue
			case <-ctx.Done():
				return
			case <-replan:
			case <-refresh:
				pause = polls.First
			}
		}
		p, err := c.nextPlan(ctx)
		if err == nil && !maps.Equal(p.topics, current.topics) {
			return
		}
		incomplete = err != nil || p.incomplete
		if err != nil && ctx.Err() == nil {
			c.logRetry("look for new topics", err)
		}
	}
}

// errPaused ends a session after a partition has been paused.
var errPaused = errors.New("a partition is paused")

// pausePartition leaves a failed partition out of the sessions, with exponential backoff. Each
// retry restarts the consumer and the producer of all partitions, so the deadlines are rounded to
// let retries share a restart. TOPIC_AUTHORIZATION_FAILED gets jitter instead: it can abort the
// transaction, and so fail the other retries.
func (c *copier) pausePartition(tp kafka.TopicPartition, offset kafka.Offset, err error) {
	pause := backoff.Backoff{First: 500 * time.Millisecond, Max: 30 * time.Second}.Next(c.paused[tp].pause)
	until := time.Now().Add(pause * 3 / 2).Truncate(pause)
	if errors.Is(err, fkerr.TopicAuthorizationFailed) {
		until = until.Add(rand.N(pause))
	}
	c.paused[tp] = suspension{until, pause}
	if errors.Is(err, mirror.ErrNeedsPosition) {
		err = fmt.Errorf("%w %s", err, c.PositionPlace(tp))
	}
	place, facts := "", []any{"partition", tp}
	if offset >= 0 {
		place, facts = fmt.Sprint(" at offset ", offset), append(facts, "offset", offset)
	}
	// A quiet partition has no write that shows its recovery.
	c.stats.change(tp, func(p *partitionStats) {
		p.reason = fmt.Sprintf("%s has stopped%s: %v", tp, place, err)
		p.stoppedUntil = until.Add(c.writer.conf.Duration("request.timeout.ms") + time.Second)
	})
	if c.logLimiter.due(tp.String() + err.Error()) {
		c.log.Error("could not copy a partition; it waits, and the others go on", append(facts, "error", err)...)
	}
}

// report logs and counts the findings of a cursor.
func (c *copier) report(tp kafka.TopicPartition, found mirror.Findings) {
	for _, g := range found.Gaps {
		c.stats.countGap(g.Cause)
		switch facts := []any{"partition", tp, "cause", g.Cause, "from", g.From, "to", g.To}; {
		case g.Cause == mirror.CopyLost:
			c.log.Warn("gap in the copy: the target has lost records, which are not copied again", facts...)
		case !c.StopAtGap:
			c.log.Warn("gap in the source; the copy continues", append(facts, "next", g.Resume)...)
		default:
			const remedy = "run the mirror once with highwater.on.gap=continue, and without auto.offset.reset=none"
			c.log.Error("gap in the source; the partition stops until the mirror runs with highwater.on.gap=continue", append(facts, "remedy", remedy)...)
			c.stopped[tp] = fmt.Sprintf("%s has stopped at a gap from offset %d to %d (%s); to accept it, %s", tp, g.From, g.To, g.Cause, remedy)
			c.stats.change(tp, func(p *partitionStats) { p.Stopped, p.reason = true, c.stopped[tp] })
		}
	}
	for _, r := range found.Foreign {
		if c.logLimiter.due("foreign " + tp.String()) {
			c.log.Warn("the copy has records that are not in the source; no group is moved past them", "copy", c.RemotePartition(tp), "from", r.Start, "to", r.End)
		}
	}
	if found.Unreadable != nil && c.logLimiter.due("unreadable "+tp.Topic) {
		c.log.Warn("could not compare the copy with its source; the copy continues", "partition", tp, "error", found.Unreadable)
	}
	if found.Unproven {
		c.log.Warn("the copy and its source may differ before the position; if a cluster was restored, remove the position to copy everything again", "partition", tp)
	}
	if found.MayDouble {
		c.log.Warn("the partition has no position, or its source was restored; records may be copied again", "partition", tp)
	}
	for _, offset := range found.Late {
		c.log.Warn("an old write has landed behind newer records in the copy", "partition", tp, "offset", offset)
	}
}
