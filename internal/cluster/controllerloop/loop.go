package controllerloop

import (
	"errors"
	"log/slog"
	"maps"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// Log is the part of the metadata log that a controller needs for writing. It is implemented by
// *raftloop.Loop.
type Log interface {
	// Propose appends records as one atomic batch and returns the offset of the last one. It fails
	// if this node is no longer the leader in epoch. It never waits for the disk.
	Propose(epoch kafka.LeaderEpoch, records [][]byte) (kafka.Offset, error)
	// UpgradeKRaftVersion raises kraft.version under the same conditions and returns the offset of
	// the last record written for this, or -1 if there was nothing to do.
	UpgradeKRaftVersion(epoch kafka.LeaderEpoch, level int16) (kafka.Offset, error)
	// Resign gives up leadership in epoch.
	Resign(epoch kafka.LeaderEpoch)
}

// Options configures a Loop or a Decider.
type Options struct {
	Controller controller.Options
	Log        Log
	Logger     *slog.Logger
	Journal    Journal // may be nil
	// Ask sends a request to a broker without blocking, and calls done once. A Loop accepts that
	// call from any goroutine. If Ask is nil, unclean elections work as in Kafka.
	Ask func(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(now time.Time, resp kmsg.Response, err error))
	// Fatal is called at most once, on the Loop's goroutine, with an error after which this process
	// must exit.
	Fatal func(error)
}

// Leadership describes a change of the quorum's leader.
type Leadership struct {
	Epoch kafka.LeaderEpoch
	// Local indicates that this node is the leader. The fields below are only set in that case.
	Local bool
	// Image is the metadata up to the last committed record. InTransaction means that a metadata
	// transaction is open, in which case Image is the state before that transaction.
	Image         *metadata.Image
	InTransaction bool
	// Bootstrap contains the metadata records of the first checkpoint. It is empty if there is no
	// such checkpoint.
	Bootstrap []controller.Record
	// NextOffset is the expected offset of the next record. The actual offset may be higher because
	// control records may be written first.
	NextOffset kafka.Offset
}

// inboxSize limits the number of requests waiting for the goroutine. When the inbox is full,
// callers block, slowing down the connections that send more requests. The value is a guess.
const inboxSize = 1024

// Loop owns the controller's goroutine. Call New, then Start, and finally Close.
type Loop struct {
	Meters Meters

	opt Options
	log *slog.Logger

	inbox chan request
	wake  chan struct{} // capacity 1; signals news, an image, suspects or answers
	stop  chan struct{}
	done  chan struct{}
	once  sync.Once

	image atomic.Pointer[metadata.Image] // from Share, until the next turn

	mu   sync.Mutex
	news []news // from the metadata log, in its order
	// heard has each broker's newest heartbeat since the last turn, and suspects the newest list.
	heard    map[kafka.BrokerID]arrival
	suspects *liveness.Suspects
	// answers contains the results of Options.Ask. Each task limits its open questions.
	answers []func()

	decider *Decider // used only by the goroutine
}

// Meters measures the requests of a Loop.
type Meters struct {
	// Queued is the time until the goroutine turns to a request. Deciding is the time for its
	// decision, without the wait for the commit.
	Queued, Deciding meter.Histogram
	Panics           atomic.Int64 // each made the controller resign
	// TimedOut counts the requests that have missed their deadline, including heartbeats.
	TimedOut, TimedOutHeartbeats atomic.Int64
	Busy                         atomic.Int64 // nanoseconds for which the goroutine has worked

	heartbeats sync.Map // a time.Time for each kafka.BrokerID
}

// LastHeartbeat returns when the last heartbeat of a broker arrived that this controller has
// answered in its current epoch.
func (m *Meters) LastHeartbeat(id kafka.BrokerID) (at time.Time, ok bool) {
	value, _ := m.heartbeats.Load(id)
	at, ok = value.(time.Time)
	return at, ok
}

// count counts the result of a request.
func (m *Meters) count(req kmsg.Request, resp kmsg.Response, arrived time.Time, err error) {
	_, isHeartbeat := req.(*kmsg.BrokerHeartbeatRequest)
	switch {
	case errors.Is(err, kerr.RequestTimedOut):
		m.TimedOut.Add(1)
		if isHeartbeat {
			m.TimedOutHeartbeats.Add(1)
		}
	case err == nil:
		m.trackBroker(req, resp, arrived)
	}
}

// trackBroker updates heartbeats. A refused heartbeat counts, as in Kafka. But it adds no entry,
// because its broker may not be registered.
func (m *Meters) trackBroker(req kmsg.Request, resp kmsg.Response, arrived time.Time) {
	switch req := req.(type) {
	case *kmsg.BrokerHeartbeatRequest:
		_, known := m.LastHeartbeat(kafka.BrokerID(req.BrokerID))
		if r, ok := resp.(*kmsg.BrokerHeartbeatResponse); known || (ok && r.ErrorCode == 0) {
			m.heartbeats.Store(kafka.BrokerID(req.BrokerID), arrived)
		}
	case *kmsg.UnregisterBrokerRequest:
		if r, ok := resp.(*kmsg.UnregisterBrokerResponse); ok && r.ErrorCode == 0 {
			m.heartbeats.Delete(kafka.BrokerID(req.BrokerID))
		}
	}
}

// request is a request for the Controller.
type request struct {
	req      kmsg.Request
	context  controller.Context
	deadline time.Time
	done     func(kmsg.Response, error)
	arrived  time.Time
}

// news is either work that must wait for the news before it or, if work is nil, a new committed
// offset.
type news struct {
	work      func(now time.Time) error
	committed kafka.Offset
}

// arrival says when a heartbeat of a broker process has arrived.
type arrival struct {
	epoch kafka.BrokerEpoch
	at    time.Time
}

// New returns a Loop that has not been started.
func New(o Options) *Loop {
	l := &Loop{opt: o, log: o.Logger, inbox: make(chan request, inboxSize), wake: make(chan struct{}, 1),
		stop: make(chan struct{}), done: make(chan struct{}), heard: make(map[kafka.BrokerID]arrival)}
	if l.log == nil {
		l.log = slog.New(slog.DiscardHandler)
	}
	if o.Ask != nil {
		o.Ask = l.ask
	}
	l.decider = NewDecider(o)
	return l
}

// ask calls Options.Ask, and passes the answer to the Loop's goroutine.
func (l *Loop) ask(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(time.Time, kmsg.Response, error)) {
	l.opt.Ask(to, req, timeout, func(now time.Time, resp kmsg.Response, err error) {
		l.mu.Lock()
		l.answers = append(l.answers, func() { done(now, resp, err) })
		l.mu.Unlock()
		l.signal()
	})
}

// Start starts the goroutine.
func (l *Loop) Start() { go l.run() }

// Close stops the goroutine. Requests still waiting get NOT_CONTROLLER.
func (l *Loop) Close() {
	l.once.Do(func() { close(l.stop) })
	<-l.done
}

// Decide passes a request to the active controller and calls done with the response once the
// decision is committed. The error is NOT_CONTROLLER if this node is not the leader or loses
// leadership. It is REQUEST_TIMED_OUT if the deadline passes first, in which case the decision may
// still take effect later.
//
// x describes the sender, and the loop sets its field Now. req must not refer to memory that the
// caller reuses.
func (l *Loop) Decide(req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error)) {
	arrived := time.Now()
	counted := func(resp kmsg.Response, err error) {
		l.Meters.count(req, resp, arrived, err)
		done(resp, err)
	}
	r := request{req, x, deadline, counted, arrived}
	select {
	case <-l.done:
		done(nil, kerr.NotController)
		return
	default:
	}
	if q, ok := req.(*kmsg.BrokerHeartbeatRequest); ok {
		// Record the heartbeat now so that the session doesn't expire while the heartbeat is
		// waiting for a busy controller.
		l.hear(kafka.BrokerID(q.BrokerID), arrival{kafka.BrokerEpoch(q.BrokerEpoch), r.arrived})
	}
	select {
	case l.inbox <- r:
	case <-l.done:
		done(nil, kerr.NotController)
	}
}

// SetSuspects replaces the evidence against brokers.
func (l *Loop) SetSuspects(s liveness.Suspects) {
	l.mu.Lock()
	l.suspects = &s
	l.mu.Unlock()
	l.signal()
}

// hear records a heartbeat, unless a newer process has sent one.
func (l *Loop) hear(id kafka.BrokerID, h arrival) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old, ok := l.heard[id]; !ok || old.epoch <= h.epoch {
		l.heard[id] = h
	}
}

// Lead notifies the Loop of a change of the quorum's leader.
func (l *Loop) Lead(to Leadership) {
	l.Meters.heartbeats.Clear()
	l.tell(news{work: func(now time.Time) error { return l.decider.Lead(now, &to) }})
}

// Committed notifies the Loop that everything up to and including last is committed.
func (l *Loop) Committed(last kafka.Offset) { l.tell(news{committed: last}) }

// Share offers the Loop the newest committed image; see controller.Controller.Share.
func (l *Loop) Share(committed *metadata.Image) {
	l.image.Store(committed)
	l.signal()
}

func (l *Loop) tell(n news) {
	l.mu.Lock()
	if k := len(l.news); n.work == nil && k > 0 && l.news[k-1].work == nil {
		l.news[k-1] = n
	} else {
		l.news = append(l.news, n)
	}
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
	defer close(l.done)
	defer l.drain()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		timer.Reset(l.decider.Wait(time.Now()))
		var r request
		got := false
		select {
		case <-l.stop:
			return
		case <-l.wake:
		case <-timer.C:
		case r = <-l.inbox:
			got = true
		}
		if err := l.turn(r, got); err != nil {
			l.log.Error("controller failed", "error", err)
			l.decider.drop()
			if l.opt.Fatal != nil {
				l.opt.Fatal(err)
			}
			return
		}
	}
}

// turn handles the news and the evidence, then the periodic work, and then at most one request. It
// returns a broken invariant as an error.
func (l *Loop) turn(r request, got bool) (err error) {
	start := time.Now()
	defer func() { l.Meters.Busy.Add(int64(time.Since(start))) }()
	if got {
		defer func() {
			if err != nil {
				r.done(nil, kerr.UnknownServerError)
			}
		}()
	}
	defer invariant.Recover(&err)
	if err := l.takeNews(time.Now()); err != nil {
		return err
	}
	if image := l.image.Swap(nil); image != nil {
		l.decider.Share(image)
	}
	now := time.Now()
	l.takeEvidence()
	if err := l.decider.Tick(now); err != nil {
		return err
	}
	if !got {
		return nil
	}
	return l.decide(r)
}

// decide passes on a request. If deciding it panics, nothing has been written. So the request
// fails, and the next epoch begins with the state of the log.
func (l *Loop) decide(r request) error {
	now := time.Now()
	l.Meters.Queued.Add(now.Sub(r.arrived), 1)
	defer func() {
		l.Meters.Deciding.Add(time.Since(now), 1)
		if !l.decider.deciding {
			return
		}
		l.Meters.Panics.Add(1)
		l.log.Error("request caused a panic in the controller; resigning", "api", kmsg.NameForKey(r.req.Key()),
			"panic", recover(), "stack", string(debug.Stack()))
		r.done(nil, kerr.UnknownServerError)
		l.decider.resign()
	}()
	return l.decider.decide(r, now)
}

func (l *Loop) takeNews(now time.Time) error {
	l.mu.Lock()
	list, answers := l.news, l.answers
	l.news, l.answers = nil, nil
	l.mu.Unlock()
	for _, deliver := range answers {
		deliver()
	}
	for _, n := range list {
		if n.work == nil {
			l.decider.Committed(n.committed)
			continue
		}
		if err := n.work(now); err != nil {
			return err
		}
	}
	return nil
}

// takeEvidence notifies the controller which brokers are alive, and which may not be.
func (l *Loop) takeEvidence() {
	l.mu.Lock()
	heard, suspects := maps.Clone(l.heard), l.suspects
	clear(l.heard)
	l.suspects = nil
	l.mu.Unlock()
	for id, h := range heard {
		l.decider.HeartbeatArrived(id, h.epoch, h.at)
	}
	if suspects != nil {
		l.decider.SetSuspects(*suspects)
	}
}

func (l *Loop) drain() {
	l.decider.drop()
	for {
		select {
		case r := <-l.inbox:
			r.done(nil, kerr.NotController)
		default:
			return
		}
	}
}
