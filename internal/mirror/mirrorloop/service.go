package mirrorloop

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// Service runs flows.
type Service struct{ flows []*flow }

// New prepares the flows whose target is in targets, or all if that is empty. It doesn't connect.
func New(c *mirror.Config, targets []string, log *slog.Logger) (*Service, error) {
	s := new(Service)
	for _, f := range c.Flows {
		if !f.Runs() || (len(targets) > 0 && !slices.Contains(targets, f.Target)) {
			continue
		}
		r, err := newFlow(f, log)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.flows = append(s.flows, r)
	}
	if len(s.flows) == 0 {
		return nil, client.IllegalArgument("No source->target replication flows.")
	}
	return s, nil
}

// Run runs the flows until ctx ends. It outlasts every failure of a cluster, and returns when the
// positions are saved, or after stopGrace. watchLag keeps the lag in Stats current while nothing is
// fetched.
func (s *Service) Run(ctx context.Context, watchLag bool) {
	var wg sync.WaitGroup
	for _, f := range s.flows {
		wg.Go(func() { f.run(ctx) })
		if watchLag && f.Enabled {
			wg.Go(func() { f.repeat(ctx, 10*time.Second, "list the source's end offsets", f.watchLag) })
		}
	}
	wg.Wait()
}

// Close closes all connections.
func (s *Service) Close() {
	for _, f := range s.flows {
		f.close()
	}
}

// flow is a mirror.Flow with its clients.
type flow struct {
	*mirror.Flow
	log *slog.Logger

	source, target *cluster // admin clients
	worker         *cluster // for the group, and to read the internal topics on the target
	writer         *cluster // writes the internal topics on the target
	reader         *cluster // reads the source outside of sessions
	syncReader     *cluster
	syncWriter     *cluster

	originals, copies *viewer

	positions  *positions
	stats      stats
	logLimiter logLimiter
	// syncsReplaced means that the syncs topic is no longer the one that syncWriter knows.
	syncsReplaced atomic.Bool

	// The copier of the current turn owns these.
	known   map[string]bool                 // the source topics that have been copied, and whether they still exist
	retired map[kafka.TopicID]time.Time     // when a topic with this id was found to be replaced
	stopped map[kafka.TopicPartition]string // by a gap, with the reason
}

func newFlow(m *mirror.Flow, log *slog.Logger) (*flow, error) {
	f := &flow{Flow: m, log: log.With("flow", m.String()), retired: map[kafka.TopicID]time.Time{}, stopped: map[kafka.TopicPartition]string{}}
	err := f.openClients()
	if err != nil {
		f.close()
		return nil, err
	}
	f.positions = newPositions(f)
	f.originals = &viewer{admin: f.source, reader: f.reader, committed: f.ReadsCommitted()}
	f.copies = &viewer{admin: f.target, reader: f.target, committed: true}
	return f, nil
}

// run takes one turn after another.
func (f *flow) run(ctx context.Context) {
	m := member{flow: f}
	defer m.leave(ctx)
	f.retry(ctx, "take part in the flow", func() error {
		if err := f.ensureTopics(ctx, f.target, f.Topics.Positions, f.Topics.Status, f.Topics.Configs); err != nil {
			return err
		}
		return m.takeTurn(ctx, f.work)
	})
}

// work does a task until its turn ends.
func (f *flow) work(ctx context.Context, t *turn) {
	f.log.Info("joined the flow", "task", t.Index, "tasks", t.Count, "standby", t.StandsBy(), "generation", t.generation)
	f.stats.setTask(&t.Task)
	defer f.stats.setTask(nil)
	var wg sync.WaitGroup
	if t.Outvoted {
		f.log.Warn("this process stands by, because the others have other topics, names, isolation or exactly-once in their file")
	}
	if f.Enabled && t.StandsBy() {
		f.stats.track(nil)
		wg.Go(func() { f.followPositions(ctx) })
	} else if f.Enabled {
		wg.Go(func() { newCopier(f, t).run(ctx) })
	}
	if t.Leads() {
		for _, j := range f.jobs(t) {
			wg.Go(func() { f.repeat(ctx, j.interval, j.name, j.run) })
		}
	}
	f.announce(ctx, t, true)
	<-ctx.Done()
	wg.Wait()
	last, cancel := context.WithTimeout(t.grace, time.Second)
	defer cancel()
	f.announce(last, t, false)
}

// followPositions keeps reading the positions, so that the next session has little to read.
func (f *flow) followPositions(ctx context.Context) {
	f.repeat(ctx, time.Minute, "read the positions", func(ctx context.Context) error { return f.positions.catchUp(ctx, false) })
}

// retry calls try until ctx ends. It pauses after errors, for longer if they come quickly.
func (f *flow) retry(ctx context.Context, what string, try func() error) {
	retries := backoff.Backoff{First: 50 * time.Millisecond, Max: 3 * time.Second}
	for pause := retries.First; ctx.Err() == nil; {
		began := time.Now()
		err := try()
		if time.Since(began) > retries.Max {
			pause = retries.First
		}
		if err != nil && ctx.Err() == nil {
			f.logRetry(what, err)
			_ = client.Sleep(ctx, pause) // the loop checks ctx
			pause = retries.Next(pause)
		}
		_ = client.Sleep(ctx, time.Until(began.Add(retries.First/5))) // never a busy loop
	}
}

// repeat runs a job at once, and then at intervals. After an error it tries again sooner.
func (f *flow) repeat(ctx context.Context, interval time.Duration, what string, job func(context.Context) error) {
	retries := backoff.Backoff{First: time.Second, Max: interval}
	for pause := retries.First; interval > 0 && ctx.Err() == nil; {
		next := time.Now().Add(interval)
		limited, cancel := context.WithTimeout(ctx, f.AdminTimeout)
		err := job(limited)
		cancel()
		wait := time.Until(next)
		if err == nil {
			pause = retries.First
		} else if ctx.Err() == nil {
			f.logRetry(what, err)
			wait, pause = min(wait, pause), retries.Next(pause)
		}
		_ = client.Sleep(ctx, wait) // the loop checks ctx
	}
}

// logLimiter limits how often the same problem is logged.
type logLimiter struct {
	mu   sync.Mutex
	last map[string]time.Time // guarded by mu
}

// due reports whether a problem should be logged now.
func (c *logLimiter) due(problem string) bool {
	const pause, most = 30 * time.Second, 10000
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.last[problem]) < pause {
		return false
	}
	if c.last == nil || len(c.last) > most {
		c.last = make(map[string]time.Time)
	}
	c.last[problem] = time.Now()
	return true
}

// logRetry logs that something failed and will be tried again. Each joined error gets a line.
func (f *flow) logRetry(what string, err error) {
	for _, line := range lines(err) {
		if !errors.Is(err, context.Canceled) && f.logLimiter.due(what+line) {
			f.log.Warn("could not "+what+"; trying again", "error", line)
		}
	}
}

// lines returns the texts of joined errors.
func lines(err error) []string {
	if err == nil {
		return nil
	}
	return strings.Split(err.Error(), "\n")
}
