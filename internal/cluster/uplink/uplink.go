package uplink

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

// Controller sends one request to the active controller, calling done exactly once, from any
// goroutine, and no later than after timeout. If there is no known active controller, done
// immediately receives ErrNoController.
type Controller func(req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error))

// ErrNoController indicates that this node doesn't know an active controller.
var ErrNoController = errors.New("the active controller is unknown")

// Options configures an Uplink.
type Options struct {
	Registration *kmsg.BrokerRegistrationRequest // only its LogDirs change later
	Lifecycle    lifecycle.Options
	// RequestTimeout limits one attempt (controller.socket.timeout.ms).
	RequestTimeout time.Duration
	Controller     Controller
	// Cordoned returns the log directories that accept no new replicas (cordoned.log.dirs). They
	// are reported in each heartbeat. Nil means that the cluster's metadata.version doesn't support
	// cordoned directories.
	Cordoned func() []kafka.DirectoryID
	// NearlyFull, if set, reports whether new partitions should avoid this broker.
	// It must not wait for a disk.
	NearlyFull func() bool
	// QuorumWaits, if set, reports whether this node's controller waits for a missing voter.
	QuorumWaits func() bool
	Log         *slog.Logger
}

// Uplink registers this broker with the active controller and sends its heartbeats and other
// requests. All methods are safe for concurrent use.
type Uplink struct {
	opts Options
	log  *slog.Logger

	mu      sync.Mutex // guards machine and the fields derived from it
	machine *lifecycle.Broker
	dirs    [][16]byte // all log directories that this process has had
	state   lifecycle.State
	changed chan struct{} // closed and replaced whenever state or err changes

	report atomic.Pointer[[]byte] // see SetReport
	disks  atomic.Pointer[[]byte] // see SetDisks
	ends   atomic.Pointer[[]byte] // see SetLogEnds
	damage atomic.Pointer[[]byte] // see SetDamaged
	ready  atomic.Pointer[[]byte] // see SetPrepared

	wake chan struct{} // capacity 1
	stop chan struct{}
	once sync.Once
	done chan struct{}

	refusals    refusals
	producerIDs producerIDs
	assignments assignments
}

// New returns an Uplink that is idle until Start.
func New(o Options) *Uplink {
	u := &Uplink{
		opts: o, log: o.Log, machine: lifecycle.New(o.Lifecycle, time.Now()), state: lifecycle.Starting,
		changed: make(chan struct{}), wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	u.dirs = slices.Clone(o.Registration.LogDirs)
	u.producerIDs.uplink, u.assignments.uplink = u, u
	return u
}

// Start starts the goroutine, which registers the broker.
func (u *Uplink) Start() { go u.run() }

// Close stops the goroutine without a controlled shutdown. It may be called more than once.
func (u *Uplink) Close() {
	u.once.Do(func() { close(u.stop) })
	<-u.done
}

// Done returns a channel closed when the goroutine has exited.
func (u *Uplink) Done() <-chan struct{} { return u.done }

func (u *Uplink) run() {
	defer close(u.done)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-u.stop:
			return
		case <-u.wake:
		case <-timer.C:
		}
		state, _ := u.State()
		waits := state == lifecycle.Starting && u.opts.QuorumWaits != nil && u.opts.QuorumWaits()
		u.mu.Lock()
		now := time.Now()
		if waits {
			u.machine.QuorumWaits(now)
		}
		req, due := u.machine.Next(now)
		u.noteLocked()
		deadline := u.machine.Deadline()
		u.mu.Unlock()
		if due {
			u.send(req)
		}
		if deadline.IsZero() {
			timer.Stop()
		} else {
			timer.Reset(time.Until(deadline))
		}
	}
}

func (u *Uplink) send(q lifecycle.Request) {
	timeout := u.opts.RequestTimeout
	if state, _ := u.State(); q.Kind == lifecycle.Heartbeat || state != lifecycle.Starting {
		// A request without a response must not delay the next heartbeat until the session has
		// expired (KAFKA-14392).
		timeout = min(timeout, u.opts.Lifecycle.SessionTimeout/2)
	}
	if q.Kind == lifecycle.Registration {
		req := *u.opts.Registration
		u.mu.Lock()
		req.LogDirs = u.dirsWithoutLocked(q.OfflineDirs)
		u.mu.Unlock()
		u.opts.Controller(&req, timeout, func(m kmsg.Response, err error) {
			a := lifecycle.Answer{Err: err}
			if resp, ok := m.(*kmsg.BrokerRegistrationResponse); ok && err == nil {
				a.Err, a.BrokerEpoch = kerr.ForCode(resp.ErrorCode), kafka.BrokerEpoch(resp.BrokerEpoch)
			}
			u.refusals.log(u.log, time.Now(), a.Err, u.opts)
			u.answered(a)
		})
		return
	}
	hb := kmsg.NewPtrBrokerHeartbeatRequest()
	hb.BrokerID, hb.BrokerEpoch, hb.CurrentMetadataOffset = u.opts.Registration.BrokerID, int64(q.BrokerEpoch), q.MetadataEnd
	hb.WantFence, hb.WantShutdown = q.WantFence, q.WantShutDown
	if report := u.report.Load(); report != nil {
		liveness.SetReport(hb, *report)
	}
	if disks := u.disks.Load(); disks != nil {
		liveness.SetDisks(hb, *disks)
	}
	if ends := u.ends.Load(); ends != nil {
		extension.LogEnds.Set(&hb.UnknownTags, *ends)
	}
	if damage := u.damage.Load(); damage != nil {
		extension.DamagedReplicas.Set(&hb.UnknownTags, *damage)
	}
	if ready := u.ready.Load(); ready != nil {
		extension.Prepared.Set(&hb.UnknownTags, *ready)
	}
	extension.NearlyFull.SetIf(&hb.UnknownTags, u.opts.NearlyFull != nil && u.opts.NearlyFull())
	for _, d := range q.OfflineDirs {
		hb.OfflineLogDirs = append(hb.OfflineLogDirs, d)
	}
	if dirs := u.opts.Cordoned(); dirs != nil {
		hb.CordonedLogDirs = make([][16]byte, len(dirs))
		for i, d := range dirs {
			hb.CordonedLogDirs[i] = d
		}
	}
	u.opts.Controller(hb, timeout, func(m kmsg.Response, err error) {
		a := lifecycle.Answer{Err: err}
		if resp, ok := m.(*kmsg.BrokerHeartbeatResponse); ok && err == nil {
			a = lifecycle.Answer{Err: kerr.ForCode(resp.ErrorCode), CaughtUp: resp.IsCaughtUp, Fenced: resp.IsFenced, ShouldShutDn: resp.ShouldShutdown}
		}
		if errors.Is(a.Err, kerr.StaleBrokerEpoch) {
			u.log.Warn("controller rejected heartbeat because this broker is no longer registered; restart it to register it again", "brokerEpoch", hb.BrokerEpoch, "error", a.Err)
		}
		u.answered(a)
	})
}

func (u *Uplink) answered(a lifecycle.Answer) {
	u.with(func(b *lifecycle.Broker, now time.Time) { b.Answered(now, a) })
}

// with calls step with the state machine and wakes the goroutine.
func (u *Uplink) with(step func(*lifecycle.Broker, time.Time)) {
	u.mu.Lock()
	step(u.machine, time.Now())
	u.noteLocked()
	u.mu.Unlock()
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

func (u *Uplink) noteLocked() {
	s := u.machine.State()
	if s != u.state {
		u.log.Info("changed broker state", "from", u.state.String(), "to", s.String(), "brokerEpoch", int64(u.machine.Epoch()))
	}
	if s != u.state || u.machine.Err() != nil {
		u.state = s
		close(u.changed)
		u.changed = make(chan struct{})
	}
}

// Ready must be called when this broker is ready to serve clients. From then on, it requests to be
// unfenced.
func (u *Uplink) Ready() { u.with((*lifecycle.Broker).Ready) }

// MetadataApplied must be called when the broker has applied newer metadata. last is the offset of
// the last applied record. unfenced reports whether that metadata shows this broker as unfenced.
// registration is the epoch of this broker ID's registration in it, or -1 if there is none.
func (u *Uplink) MetadataApplied(last kafka.Offset, unfenced bool, registration kafka.BrokerEpoch) {
	u.with(func(b *lifecycle.Broker, now time.Time) { b.MetadataApplied(now, last, unfenced, registration) })
}

// SetRegisteredDirs must be called with the log directories of this broker's registration in the
// applied metadata, if its metadata.version has them. The broker repeats its registration while
// that lacks a directory that is online.
func (u *Uplink) SetRegisteredDirs(registered []kafka.DirectoryID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.machine.SetOutdated(len(u.dirsWithoutLocked(append(u.machine.OfflineDirs(), registered...))) > 0)
}

func (u *Uplink) dirsWithoutLocked(omit []kafka.DirectoryID) [][16]byte {
	return slices.DeleteFunc(slices.Clone(u.dirs), func(d [16]byte) bool { return slices.Contains(omit, d) })
}

// DirRevived adds a log directory to this broker's registration. It is new, or it had failed.
func (u *Uplink) DirRevived(id kafka.DirectoryID) {
	u.with(func(b *lifecycle.Broker, now time.Time) {
		if !slices.Contains(u.dirs, [16]byte(id)) {
			u.dirs = append(u.dirs, id)
		}
		b.DirRevived(now, id)
	})
}

// ControllerFound must be called when an active controller becomes known, whether or not it is a
// new one. The next registration or heartbeat is then sent immediately.
func (u *Uplink) ControllerFound() { u.with((*lifecycle.Broker).ControllerFound) }

// Report immediately sends a heartbeat with the applied metadata offset.
func (u *Uplink) Report() { u.with((*lifecycle.Broker).Report) }

// SetReport adds a report on this broker's neighbors to all heartbeats, and sends one at once.
func (u *Uplink) SetReport(report []byte) {
	u.report.Store(&report)
	u.Report()
}

// SetDisks does the same with the descriptions of disks.
func (u *Uplink) SetDisks(disks []byte) {
	u.disks.Store(&disks)
	u.Report()
}

// SetLogEnds does the same with the ends of the logs that have no leader.
func (u *Uplink) SetLogEnds(ends []byte) {
	u.ends.Store(&ends)
	u.Report()
}

// SetDamaged does the same with the replicas that await a repair.
func (u *Uplink) SetDamaged(replicas []byte) {
	u.damage.Store(&replicas)
	u.Report()
}

// SetPrepared does the same with the confirmation of a handover.
func (u *Uplink) SetPrepared(note []byte) {
	u.ready.Store(&note)
	u.Report()
}

// DirsFailed reports offline log directories to the controller.
func (u *Uplink) DirsFailed(dirs ...kafka.DirectoryID) {
	u.with(func(b *lifecycle.Broker, now time.Time) { b.DirsFailed(now, dirs...) })
}

// State returns the broker's state and epoch.
func (u *Uplink) State() (lifecycle.State, kafka.BrokerEpoch) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.machine.State(), u.machine.Epoch()
}

var errShuttingDown = errors.New("the broker is shutting down")

// Await waits until the broker's state is at least s. Recovery means that it is registered and has
// caught up, Running that it is unfenced, and ShuttingDown that the controller has permitted the
// shutdown. Await fails if the broker can't continue.
func (u *Uplink) Await(ctx context.Context, s lifecycle.State) error {
	for {
		u.mu.Lock()
		state, err, changed := u.machine.State(), u.machine.Err(), u.changed
		u.mu.Unlock()
		switch {
		case err != nil:
			return err
		case state == lifecycle.ShuttingDown && s != state:
			return errShuttingDown // it may never have reached s
		case state >= s:
			return nil
		}
		select {
		case <-changed:
		case <-u.done:
			return errors.New("uplink is closed")
		case <-ctx.Done():
			return fmt.Errorf("broker is %v: %w", state, ctx.Err())
		}
	}
}

// Stop starts a controlled shutdown. It waits until the controller has moved partition leadership
// to other brokers and permits this one to shut down.
func (u *Uplink) Stop(ctx context.Context) error {
	u.with((*lifecycle.Broker).Stop)
	return u.Await(ctx, lifecycle.ShuttingDown)
}

// Err returns the reason why the broker can't continue or nil. changed is closed when the error or
// the state changes.
func (u *Uplink) Err() (changed <-chan struct{}, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.changed, u.machine.Err()
}
