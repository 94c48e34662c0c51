package standbyloop

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/standby/standbyagent"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/vfs"
)

// Options configures a Loop.
type Options struct {
	Agent        standbyagent.Options // without Network, StoreError, Now and Log
	Log          *slog.Logger
	ClientConfig string // highwater.standby.client.config
	FS           vfs.FS
	Dial         peer.Dial
	// Brokers and Endpoint reach this cluster's brokers.
	Brokers    func() *peer.Client
	Endpoint   func(kafka.BrokerID) (peer.Endpoint, bool)
	Controller func(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error))
}

// The values are guesses.
const (
	urgentPause = 15 * time.Millisecond
	watchPause  = 100 * time.Millisecond // a cut is no newer than the last list of topics
	drivePause  = time.Second
	// fetchPause is the shortest time between two fetches. It makes them fewer and larger.
	fetchPause = 10 * time.Millisecond
	// holdLimit is how long a signpost waits for a primary. It is below the clients' timeouts.
	holdLimit    = time.Second
	maxQueries   = 256
	maxSignposts = 4096
)

// Loop runs an Agent. Call Apply with each image, and finally Stop.
type Loop struct {
	*standbyagent.Agent
	o                  Options
	ctx                context.Context
	stop               context.CancelFunc
	links              links
	watch, drive       chan struct{} // capacity 1: end the pause
	queries, signposts chan struct{} // a token for each that runs

	mu      sync.Mutex // orders the start of goroutines and Stop
	wait    sync.WaitGroup
	started bool // belongs to Apply
}

// New returns a Loop without goroutines.
func New(o Options) *Loop {
	l := &Loop{o: o, watch: make(chan struct{}, 1), drive: make(chan struct{}, 1), queries: make(chan struct{}, maxQueries), signposts: make(chan struct{}, maxSignposts)}
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.links.o, l.links.ctx = &l.o, l.ctx
	o.Agent.Network, o.Agent.Now, o.Agent.Log = &l.links, time.Now, o.Log
	o.Agent.StoreError = l.links.storeError
	l.Agent = standbyagent.New(o.Agent)
	return l
}

// Apply is Agent.Apply. It starts the jobs when the cluster has a role.
func (l *Loop) Apply(image *metadata.Image, changed bool) {
	l.Agent.Apply(image, changed)
	if !changed || l.State().Role == pair.None {
		return
	}
	signal(l.watch)
	signal(l.drive)
	if l.started {
		return
	}
	l.started = true
	var copiers sync.Map // has the source's brokers for which copyFrom runs
	l.repeat(l.watch, watchPause, func() {
		if l.Watch() {
			signal(l.drive)
		}
		for _, b := range l.Sources() {
			if _, runs := copiers.LoadOrStore(b.ID, true); !runs {
				l.spawn(func() {
					defer copiers.Delete(b.ID)
					l.copyFrom(b.ID)
				})
			}
		}
	})
	l.repeat(l.drive, drivePause, l.Drive)
	l.repeat(nil, drivePause, l.PollOffsets)
	l.repeat(nil, watchPause, l.ReadClocks)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (l *Loop) spawn(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.wait.Go(f)
	}
	return l.ctx.Err() == nil
}

func (l *Loop) repeat(wake chan struct{}, pause time.Duration, job func()) {
	l.spawn(func() {
		for l.ctx.Err() == nil {
			switch job(); {
			case l.Urgent():
				l.sleep(wake, urgentPause)
			case l.State().PeerIsKafka: // each round reads all of its metadata
				l.sleep(wake, drivePause)
			default:
				l.sleep(wake, pause)
			}
		}
	})
}

func (l *Loop) sleep(wake chan struct{}, d time.Duration) {
	select {
	case <-time.After(d):
	case <-wake:
	case <-l.ctx.Done():
	}
}

func (l *Loop) copyFrom(source kafka.BrokerID) {
	f := &fetcher{links: &l.links}
	defer f.close()
	for c := l.NewCopier(source, f.fetch); l.ctx.Err() == nil && !c.Obsolete(); {
		began := time.Now()
		if c.Step() {
			l.sleep(nil, fetchPause-time.Since(began))
			continue
		}
		if l.Sources() == nil {
			f.close()
		}
		l.sleep(nil, 10*fetchPause)
	}
}

// bounded runs f in a goroutine, unless there is no token left.
func (l *Loop) bounded(tokens chan struct{}, f func()) bool {
	select {
	case tokens <- struct{}{}:
		return l.spawn(func() { f(); <-tokens })
	default:
		return false
	}
}

// Ask implements api.Pair.
func (l *Loop) Ask(listener, principal string, q standby.Query, done func(*standby.Answer)) {
	if !l.bounded(l.queries, func() { done(l.Answer(listener, principal, q)) }) {
		done(standby.Failed(errors.New("the broker is busy or stopping")))
	}
}

// Point implements api.Pair.
func (l *Loop) Point(c *standby.ClientRequest, done func([]byte)) {
	if !l.bounded(l.signposts, func() { done(l.point(c)) }) {
		done(nil)
	}
}

// point holds a request during a change of roles. A client would wait longer before its next one.
func (l *Loop) point(c *standby.ClientRequest) []byte {
	for end := time.Now().Add(holdLimit); time.Now().Before(end) && l.ctx.Err() == nil && !l.o.Agent.Replicas().Serving(); l.sleep(nil, urgentPause) {
		address, soon := l.Primary()
		if address != "" {
			a, err := calls.Standby.Answer(l.links.send(forSignposts, address, calls.Standby.Request(standby.Query{Kind: standby.AskSignpost, Client: c}), holdLimit))
			if err == nil {
				return a.Response
			}
		} else if !soon {
			break
		}
	}
	return nil
}

// PrepareStop calls Agent.StoreClaims on a standby, and waits a moment for it.
func (l *Loop) PrepareStop(ctx context.Context) error {
	if l.State().Role != pair.Standby {
		return nil
	}
	ctx, done := context.WithTimeout(ctx, time.Second)
	defer done()
	if l.spawn(func() { l.StoreClaims(); done() }) {
		<-ctx.Done()
	}
	return nil
}

// Stop ends all goroutines, and waits for them.
func (l *Loop) Stop() {
	l.mu.Lock()
	l.stop()
	l.mu.Unlock()
	l.wait.Wait()
	l.links.close()
}
