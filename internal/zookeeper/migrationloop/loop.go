package migrationloop

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/zkbroker"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// ZooKeeper is implemented by *zookeeper.Client.
type ZooKeeper interface {
	Read(ctx context.Context, patterns ...string) (znode.Tree, error)
	Commit(ctx context.Context, ops []znode.Op) error
}

// Options configures a Loop. Its functions must not block, and may call done on any goroutine.
type Options struct {
	Driver    migration.Options
	ZooKeeper ZooKeeper
	// Controller does the jobs Copy, Resume, Renew and Halt.
	Controller func(epoch kafka.LeaderEpoch, job *migration.Job, done func(migration.Outcome))
	// Send sends a request to a broker, in the version that it has.
	Send func(r *zkbroker.Request, done func(kmsg.Response, error))
	Log  *slog.Logger
}

// Loop runs the migration while this node is the active controller.
type Loop struct {
	// SyncTimes and WriteTimes have the durations of the events Synced and Wrote.
	SyncTimes, WriteTimes meter.Histogram

	opt     Options
	image   atomic.Pointer[metadata.Image]
	status  atomic.Pointer[migration.Status] // nil on a standby
	wake    chan struct{}                    // capacity 1
	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu sync.Mutex
	// inbox has work for the goroutine. Its senders wait for an answer before they send more.
	inbox []func()

	// Only the goroutine uses these.
	term     *term // nil on a standby
	reported migration.Status
}

// term is one epoch in which this node leads.
type term struct {
	*migration.Driver
	epoch kafka.LeaderEpoch
	ctx   context.Context
	end   context.CancelFunc
}

// Start starts a Loop.
func Start(o Options) *Loop {
	l := &Loop{opt: o, wake: make(chan struct{}, 1)}
	l.image.Store(metadata.Empty())
	l.life, l.stop = context.WithCancel(context.Background())
	l.running.Go(l.run)
	return l
}

// Close stops the Loop.
func (l *Loop) Close() {
	l.stop()
	l.running.Wait()
}

// Lead reports a change of the quorum's leader.
func (l *Loop) Lead(epoch kafka.LeaderEpoch, local bool) {
	l.post(func() {
		if t := l.term; t != nil {
			if local && t.epoch == epoch {
				return
			}
			t.end()
		}
		l.term, l.reported = nil, migration.Status{}
		l.status.Store(nil)
		if local {
			l.term = &term{Driver: migration.New(l.opt.Driver, epoch), epoch: epoch}
			l.term.ctx, l.term.end = context.WithCancel(l.life)
		}
	})
}

// SetImage passes the newest committed image.
func (l *Loop) SetImage(image *metadata.Image) {
	l.image.Store(image)
	l.signal()
}

// Registered reports how the controller has answered a broker's registration.
func (l *Loop) Registered(req *kmsg.BrokerRegistrationRequest, code int16) {
	l.post(func() {
		if l.term != nil {
			l.term.Registered(req, code)
		}
	})
}

// Status returns the state of the migration, if this node is the active controller.
func (l *Loop) Status() *migration.Status { return l.status.Load() }

func (l *Loop) post(work func()) {
	l.mu.Lock()
	l.inbox = append(l.inbox, work)
	l.mu.Unlock()
	l.signal()
}

func (l *Loop) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *Loop) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-l.life.Done():
			return
		case <-l.wake:
		case <-timer.C:
		}
		l.mu.Lock()
		inbox := l.inbox
		l.inbox = nil
		l.mu.Unlock()
		for _, work := range inbox {
			work()
		}
		if l.term != nil {
			timer.Reset(l.turn(l.term))
		}
	}
}

// turn starts all that is due, and returns the time until more is.
func (l *Loop) turn(t *term) time.Duration {
	t.SetImage(l.image.Load())
	for _, r := range t.Brokers.Next(time.Now()) {
		l.opt.Send(r, func(resp kmsg.Response, err error) {
			l.post(func() { t.Brokers.Answered(time.Now(), r, resp, err) })
		})
	}
	if job := t.Next(time.Now()); job != nil {
		l.start(t, job)
	}
	for _, e := range t.TakeEvents() {
		l.record(e)
	}
	l.report(t.Status())
	wait := time.Hour
	for _, at := range []time.Time{t.Deadline(), t.Brokers.Deadline()} {
		if !at.IsZero() {
			wait = min(wait, time.Until(at))
		}
	}
	return wait
}

func (l *Loop) start(t *term, job *migration.Job) {
	done := func(o migration.Outcome) {
		l.post(func() {
			t.SetImage(l.image.Load())
			t.Finished(time.Now(), job, o)
		})
	}
	switch {
	case job.Read != nil:
		l.running.Go(func() {
			tree, err := l.opt.ZooKeeper.Read(t.ctx, job.Read...)
			done(migration.Outcome{Tree: tree, Err: err})
		})
	case job.Commit != nil:
		l.running.Go(func() { done(migration.Outcome{Err: l.opt.ZooKeeper.Commit(t.ctx, job.Commit)}) })
	default:
		l.opt.Controller(t.epoch, job, done)
	}
}

func (l *Loop) record(e migration.Event) {
	log := l.opt.Log
	switch e.Kind {
	case migration.Claimed:
		log.Info("claimed the cluster in ZooKeeper")
	case migration.Released:
		log.Info("gave the cluster back to ZooKeeper")
	case migration.Copied: // guides tell operators to search for Kafka's words
		log.Info("Completed migration of metadata from ZooKeeper to KRaft.", "records", e.Count, "took", e.Took)
	case migration.Removed:
		log.Info("removing a znode that the metadata log no longer has", "path", e.Path)
	case migration.Replaced:
		log.Warn("replacing the znode /migration, which is empty or damaged")
	case migration.Synced:
		log.Info("brought ZooKeeper up to date", "operations", e.Count, "took", e.Took)
		l.SyncTimes.Add(e.Took, 1)
	case migration.Wrote:
		l.WriteTimes.Add(e.Took, 1)
	}
}

// report publishes a Status, and logs what is new in it.
func (l *Loop) report(s migration.Status) {
	l.status.Store(&s)
	if !s.Active {
		return
	}
	if s.Step != l.reported.Step {
		l.opt.Log.Info("the migration from ZooKeeper is at a new step", "step", s.Step, "next", s.Next)
	}
	for _, w := range s.Waiting {
		if !slices.Contains(l.reported.Waiting, w) {
			l.opt.Log.Warn("the migration from ZooKeeper waits", "reason", w.Reason, "detail", w.Text)
		}
	}
	l.reported = s
}
