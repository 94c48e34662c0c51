package livenessloop

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/peer"
)

// Options configures a Loop. Its functions get the parts of liveness.Ready. Only Followers,
// ReviewPauses and Resign may block.
type Options struct {
	ID          kafka.BrokerID
	Incarnation kafka.UUID // in this process's registration as a broker
	Log         *slog.Logger
	// Ping sends a request to a broker, and calls done once.
	Ping      func(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error))
	Report    func([]byte)
	Suspects  func(liveness.Suspects)
	Followers func(liveness.Followers)

	// Dirs returns the broker's directories that haven't failed.
	Dirs                 func() []Dir
	Disks                func([]byte)
	ReviewPauses, Resign func()
	// Clients may be nil.
	Clients func() liveness.Clients
}

// Loop owns the Machine. Its methods are safe for concurrent use, except for Apply. It takes
// evidence before Start.
type Loop struct {
	opts     Options
	topology liveness.Topology // used only by Apply
	began    time.Time
	// These are used only by run. following is set if a call was under way at the last tick.
	dirs      []Dir
	samples   []liveness.Sample
	clients   liveness.Clients
	following bool

	mu      sync.Mutex // guards machine
	machine *liveness.Machine
	// safe is Machine.SafeUntil, as the time since began. It spares producers the lock.
	safe     atomic.Int64
	verdicts [liveness.VerdictKinds]atomic.Int64

	wake                 chan struct{}           // capacity 1: there is an earlier deadline
	followers            chan liveness.Followers // capacity 1: only the newest value matters
	reviewPauses, resign chan struct{}           // capacity 1
	stop                 chan struct{}
	running              sync.WaitGroup
}

// New returns a Loop that has not been started.
func New(o Options) *Loop {
	now := time.Now()
	return &Loop{
		opts: o, began: now, machine: liveness.New(o.ID, o.Incarnation, now),
		wake: make(chan struct{}, 1), followers: make(chan liveness.Followers, 1), stop: make(chan struct{}),
		reviewPauses: make(chan struct{}, 1), resign: make(chan struct{}, 1),
	}
}

// Start starts the goroutines.
func (l *Loop) Start() {
	l.running.Go(l.run)
	l.running.Go(func() {
		for f := range l.followers {
			l.opts.Followers(f)
		}
	})
	l.running.Go(func() { l.serve(l.reviewPauses, l.opts.ReviewPauses) })
	l.running.Go(func() { l.serve(l.resign, l.opts.Resign) })
}

// serve calls f after each signal, until Close.
func (l *Loop) serve(signals <-chan struct{}, f func()) {
	for {
		select {
		case <-l.stop:
			return
		case <-signals:
			f()
		}
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Close stops the goroutines, and waits for them.
func (l *Loop) Close() {
	close(l.stop)
	l.running.Wait()
}

func (l *Loop) run() {
	defer close(l.followers)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-l.wake:
		case <-timer.C:
		}
		var ready liveness.Ready
		var pings []kmsg.Request
		l.sample()
		l.with(func(now time.Time) {
			l.machine.Step(now, liveness.Event{Kind: liveness.Tick, Samples: l.samples, Clients: l.clients})
			ready = l.machine.Ready()
			for range ready.Ping {
				pings = append(pings, l.machine.Ping())
			}
			for i, d := range l.dirs {
				name := l.samples[i].Name
				d.SetImpaired(l.machine.Impaired(name), l.machine.HasBetterPeer(name))
				d.SetBusy(l.machine.Busy(name))
			}
			timer.Reset(l.machine.Deadline().Sub(now))
		})
		l.deliver(&ready, pings)
	}
}

// with calls f with the lock held, and wakes the goroutine if its deadline is earlier now.
func (l *Loop) with(f func(now time.Time)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, before := time.Now(), l.machine.Deadline()
	f(now)
	l.safe.Store(int64(l.machine.SafeUntil(now).Sub(l.began)))
	if l.machine.Deadline().Before(before) {
		signal(l.wake)
	}
}

func (l *Loop) deliver(r *liveness.Ready, pings []kmsg.Request) {
	for _, v := range r.Verdicts {
		text, warn := v.Kind.Text()
		level := slog.LevelInfo
		if warn {
			level = slog.LevelWarn
		}
		l.verdicts[v.Kind].Add(1)
		l.opts.Log.Log(context.Background(), level, text, append([]any{"verdict", v.Kind.String()}, v.Evidence...)...)
	}
	for i, id := range r.Ping {
		sent := time.Now()
		l.opts.Ping(id, pings[i], liveness.PingTimeout, func(_ kmsg.Response, err error) {
			l.Observe(liveness.Event{Kind: pingResult(err), Node: id, Sent: sent})
		})
	}
	if r.Report != nil {
		l.opts.Report(r.Report)
	}
	if r.Disks != nil {
		l.opts.Disks(r.Disks)
	}
	for _, name := range r.Probe {
		l.probe(name)
	}
	if r.ReviewPauses {
		signal(l.reviewPauses)
	}
	if r.Resign {
		signal(l.resign)
	}
	if r.Suspects != nil {
		l.opts.Suspects(*r.Suspects)
	}
	if r.Followers != nil {
		select {
		case <-l.followers:
		default:
		}
		l.followers <- *r.Followers
	}
}

// pingResult distinguishes a ping that the other side has turned down from one that says nothing
// about it, for example because this node can't resolve names or has no descriptors left.
func pingResult(err error) liveness.Kind {
	switch {
	case err == nil:
		return liveness.PingAnswered
	case peer.Refused(err):
		return liveness.PingRefused
	case peer.HungUp(err):
		return liveness.PingHungUp
	}
	return liveness.PingUnclear
}

// Observe passes on a piece of evidence.
func (l *Loop) Observe(e liveness.Event) {
	l.with(func(now time.Time) { l.machine.Step(now, e) })
}

// Answered passes on the result of a request to a node. kind is the event for a response.
func (l *Loop) Answered(kind liveness.Kind, node kafka.BrokerID, sent time.Time, err error) {
	if err == nil {
		l.Observe(liveness.Event{Kind: kind, Node: node, Sent: sent})
	} else if peer.HungUp(err) {
		l.Observe(liveness.Event{Kind: liveness.Disconnected, Node: node})
	}
}

// Apply must be called with each new image, in order.
func (l *Loop) Apply(old, image *metadata.Image, changes *metadata.Changes) {
	if brokers, changed := l.topology.Apply(old, image, changes); changed {
		l.with(func(now time.Time) { l.machine.SetBrokers(now, brokers) })
	}
}

// SetVoters must be called when the quorum's voters may have changed.
func (l *Loop) SetVoters(voters []kafka.BrokerID) {
	l.with(func(now time.Time) { l.machine.SetVoters(now, voters) })
}

// SetController must be called when the quorum's leader changes.
func (l *Loop) SetController(leader kafka.BrokerID, active bool) {
	l.with(func(now time.Time) { l.machine.SetController(now, leader, active) })
}

// Replaceable is Machine.Replaceable. It reads the clock itself, because the process may have been
// paused since the request arrived.
func (l *Loop) Replaceable(p liveness.Partition) bool {
	if int64(time.Since(l.began)) < l.safe.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.Replaceable(time.Now(), p)
}

// HiddenBrokers is Machine.HiddenBrokers.
func (l *Loop) HiddenBrokers() []kafka.BrokerID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.HiddenBrokers()
}

// Verdicts returns how many verdicts of a kind this node has given.
func (l *Loop) Verdicts(k liveness.VerdictKind) int64 { return l.verdicts[k].Load() }
