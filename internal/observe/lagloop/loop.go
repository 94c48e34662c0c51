package lagloop

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/share/sharing"
	"github.com/highwater/highwater/internal/tiered/remote"
)

const (
	// stepWait limits each wait for shards or brokers. A report has at most four in a row.
	stepWait = 2 * time.Second
	// maxWaiting is the number of questions that can wait in each queue. More are refused.
	maxWaiting = 256
	// maxExaminations is the number of offsets that can wait for a look at the disk. Others get
	// their place when somebody asks again.
	maxExaminations = 10_000
)

// Options has the parts of a broker that know about lag.
type Options struct {
	ID           kafka.BrokerID
	Image        func() *metadata.Image
	Replicas     *replica.Set
	Remote       *remote.Manager // nil without tiered storage
	Groups       api.Shards[*group.Shard]
	Transactions api.Shards[*txn.Shard]
	Shares       *sharing.Set
	ShareStarts  func(*kmsg.ReadShareGroupStateSummaryRequest, func(*kmsg.ReadShareGroupStateSummaryResponse))
	Readers      func(now time.Time, clientIDs map[string]bool) []activity.Reader
	Send         func(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error))
	Log          *slog.Logger
}

// Loop answers questions about lag, and warns of losses.
type Loop struct {
	o       Options
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	// Clients and brokers have separate queues, because the former wait for the latter.
	forClients, forBrokers chan func()
	// These wake the goroutines that work on the fields below.
	toExamine, toAnnounce, toReview signal
	startMoved                      func(kafka.TopicPartition)

	mu           sync.Mutex // taken last
	examinations map[examination]bool
	moved        map[kafka.TopicPartition]bool // not announced yet
	announced    lag.Starts                    // by the leaders, and not reviewed yet
	loaded       map[int32]bool                // shards whose groups all need a review
	suspects     map[string]bool               // groups that need another one

	lossesMu sync.Mutex
	losses   lag.Losses
}

type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// New returns a Loop that collects events and questions until Start.
func New() *Loop {
	l := &Loop{
		forClients: make(chan func(), maxWaiting), forBrokers: make(chan func(), maxWaiting),
		toExamine: make(signal, 1), toAnnounce: make(signal, 1), toReview: make(signal, 1),
		examinations: map[examination]bool{}, moved: map[kafka.TopicPartition]bool{},
		announced: lag.Starts{}, loaded: map[int32]bool{}, suspects: map[string]bool{},
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.startMoved = l.noteStart
	return l
}

// Start starts the goroutines.
func (l *Loop) Start(o Options) {
	l.o = o
	l.WatchDirs()
	for _, queue := range []chan func(){l.forClients, l.forClients, l.forBrokers, l.forBrokers} {
		l.running.Go(func() { l.serve(queue) })
	}
	l.running.Go(l.examine)
	l.running.Go(l.announce)
	l.running.Go(l.review)
}

// Stop ends the goroutines, and waits for them.
func (l *Loop) Stop() {
	l.locked(l.cancel)
	l.running.Wait()
}

func (l *Loop) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *Loop) serve(queue chan func()) {
	for l.ctx.Err() == nil || len(queue) > 0 {
		select {
		case job := <-queue:
			job()
		case <-l.ctx.Done():
		}
	}
}

// enqueue makes a goroutine call done with the result of work.
func (l *Loop) enqueue[T any](queue chan func(), work func() T, done func(T, error)) {
	accepted := false
	l.locked(func() {
		accepted = l.ctx.Err() == nil && len(queue) < cap(queue)
		if accepted {
			queue <- func() { done(work(), nil) }
		}
	})
	if !accepted {
		done(*new(T), kerr.CoordinatorNotAvailable)
	}
}

// AnswerClient implements api.Lags.
func (l *Loop) AnswerClient(q lag.Query, visible api.Visible, done func(lag.Report, error)) {
	l.enqueue(l.forClients, func() lag.Report { return l.report(l.ctx, q, visible) }, done)
}

// AnswerBroker implements api.Lags.
func (l *Loop) AnswerBroker(q *lag.Question, done func(*lag.Answer, error)) {
	l.enqueue(l.forBrokers, func() *lag.Answer { return l.answer(q) }, done)
}

// Sample reports on all groups that this broker coordinates. It names no transactional ids.
func (l *Loop) Sample(ctx context.Context) lag.Report { return l.report(ctx, lag.Query{}, nil) }

// await waits for a signal or a timer, which may be nil. It returns false after Stop.
func (l *Loop) await(s signal, timer <-chan time.Time) bool {
	select {
	case <-s:
	case <-timer:
	case <-l.ctx.Done():
	}
	return l.ctx.Err() == nil
}

// collect returns as many results as the channel holds, or those that arrive within stepWait.
func collect[T any](ctx context.Context, results chan T) (all []T) {
	ctx, cancel := context.WithTimeout(ctx, stepWait)
	defer cancel()
	for range cap(results) {
		select {
		case r := <-results:
			all = append(all, r)
		case <-ctx.Done():
			return all
		}
	}
	return all
}
