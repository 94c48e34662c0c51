package raftloop

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// Loop owns the goroutine that drives a Replica. Call Open, then Start, and Close at the end.
type Loop struct {
	Meters Meters

	replica *Replica
	log     *slog.Logger

	inbox chan func(now time.Time) error
	wake  chan struct{} // capacity 1: something was proposed or answered

	// mu guards responses, which holds the responses of other nodes and the results of background
	// work. They bypass the inbox because Peer may call back on the loop's own goroutine. There are
	// only a few of them, since at most one request per node is in flight.
	mu        sync.Mutex
	responses []func(now time.Time) error
	done      chan struct{}  // closed when the goroutine has ended
	working   sync.WaitGroup // the goroutines of Options.Background

	// failed receives the first fatal error, which may come from the disk, a callback or a broken
	// invariant. The process must then exit.
	failed chan error

	// posting is read-locked while a caller adds something to the inbox. Close locks it to set
	// closed, so nothing is added after that.
	posting sync.RWMutex
	closed  bool

	started  sync.Once // runs the goroutine or closes done instead
	stopOnce sync.Once
	stop     chan struct{}
}

// inboxSize limits the number of messages waiting for the goroutine. If the inbox is full, callers
// block, slowing down the connections that deliver more. The value is a guess.
const inboxSize = 1024

// turnEvents limits the number of messages that one turn takes from the inbox, to avoid delaying
// timers and delivery for too long. The value is a guess.
const turnEvents = 256

// ErrClosed is returned by calls made after Close.
var ErrClosed = errors.New("metadata log is closed")

// Open recovers the replica from its directory without starting the goroutine. In a quorum of one,
// this node is already the leader when Open returns.
func Open(opt Options, now time.Time) (*Loop, error) {
	l := &Loop{
		log:    opt.Log,
		inbox:  make(chan func(time.Time) error, inboxSize),
		wake:   make(chan struct{}, 1),
		done:   make(chan struct{}),
		failed: make(chan error, 1),
		stop:   make(chan struct{}),
	}
	if l.log == nil {
		l.log = slog.New(slog.DiscardHandler)
	}
	peer := opt.Peer
	fsys := &patientFS{FS: opt.FS, log: l.log}
	opt.FS, opt.Background = fsys, l.background
	r, err := OpenReplica(opt, now, func(s raft.Send) { l.send(peer, s) })
	if err != nil {
		return nil, err
	}
	l.replica, fsys.stop, l.Meters.last = r, l.stop, r.Status()
	return l, nil
}

// Start starts the goroutine, which also runs the callbacks. They get everything from the newest
// snapshot onward.
func (l *Loop) Start(cb Callbacks) {
	l.started.Do(func() {
		l.replica.Register(cb)
		go l.run()
	})
}

// Failed returns a channel that receives an error if this process can't continue.
func (l *Loop) Failed() <-chan error { return l.failed }

func (l *Loop) run() {
	defer close(l.done)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		err := l.turn(timer)
		if errors.Is(err, errStopped) {
			return
		}
		if err != nil {
			if HarmlessRewind(err) == nil {
				l.log.Error("metadata log failed", "error", err)
			}
			l.failed <- err
			return
		}
	}
}

var errStopped = errors.New("stopped")

// turn waits for something to do, handles the queued messages, executes raft's work, delivers a
// limited part of the log, and sets the timer.
func (l *Loop) turn(timer *time.Timer) (err error) {
	defer invariant.Recover(&err)
	var first func(time.Time) error
	if !l.replica.HasUndelivered() {
		select {
		case first = <-l.inbox:
		case <-l.wake:
		case <-timer.C:
		case <-l.stop:
			return errStopped
		}
	} else {
		select {
		case first = <-l.inbox:
		case <-l.stop:
			return errStopped
		default:
		}
	}
	now := time.Now()
	for n, f := 0, first; f != nil; n++ {
		if err := f(now); err != nil {
			return err
		}
		f = nil
		if n < turnEvents {
			select {
			case f = <-l.inbox:
			default:
			}
		}
	}
	l.mu.Lock()
	responses := l.responses
	l.responses = nil
	l.mu.Unlock()
	for _, f := range responses {
		if err := f(now); err != nil {
			return err
		}
	}
	if err := l.replica.Step(now, raft.Tick{}); err != nil {
		return err
	}
	l.Meters.Damaged.Store(l.replica.damaged)
	l.Meters.observe(time.Now(), l.replica.Status())
	if err := l.replica.Deliver(now); err != nil {
		return err
	}
	l.Meters.Busy.Add(int64(time.Since(now)))
	timer.Reset(time.Until(l.replica.Deadline()))
	return nil
}

func (l *Loop) post(f func(now time.Time) error) bool {
	l.posting.RLock()
	defer l.posting.RUnlock()
	if l.closed {
		return false
	}
	select {
	case l.inbox <- f:
		return true
	case <-l.done:
		return false
	}
}

func (l *Loop) send(peer Peer, s raft.Send) {
	peer.Send(s.To, s.Msg, s.Timeout, func(m kmsg.Response, err error) {
		l.answered(func(now time.Time) error { return l.replica.Answered(now, s.Corr, m, err) })
	})
}

// background implements Options.Background with a goroutine.
func (l *Loop) background(work func() error, done func(error) error) error {
	l.working.Go(func() {
		err := func() (err error) {
			defer invariant.Recover(&err)
			return work()
		}()
		l.answered(func(time.Time) error { return done(err) })
	})
	return nil
}

// answered makes the loop's goroutine call f. Unlike post, it never waits.
func (l *Loop) answered(f func(now time.Time) error) {
	l.mu.Lock()
	l.responses = append(l.responses, f)
	l.mu.Unlock()
	l.signal()
}

func (l *Loop) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Propose appends records, at most 8 MiB, as one atomic batch, and returns the offset of the last
// one. It fails if this node no longer leads epoch. The records are committed once Callbacks.Commit
// receives that offset. If the leader changes before then, they may be lost.
func (l *Loop) Propose(epoch kafka.LeaderEpoch, records [][]byte) (kafka.Offset, error) {
	now := time.Now()
	last, err := l.replica.Propose(now, epoch, records)
	if err == nil {
		l.Meters.proposed(proposal{epoch, last, now})
		l.signal()
	}
	return last, err
}

// UpgradeKRaftVersion raises kraft.version. It fails if this node no longer leads epoch. The quorum
// itself writes the batch, and the result is the offset of its last record, or -1 if there is
// nothing to do. See raft.Raft.
func (l *Loop) UpgradeKRaftVersion(epoch kafka.LeaderEpoch, level int16) (kafka.Offset, error) {
	last, err := l.replica.UpgradeKRaftVersion(time.Now(), epoch, level)
	if err == nil {
		l.signal()
	}
	return last, err
}

// CheckKRaftVersion returns an error if UpgradeKRaftVersion would refuse the level.
func (l *Loop) CheckKRaftVersion(level int16) error { return l.replica.CheckKRaftVersion(level) }

// Resign gives up leadership of epoch. A controller calls it when it can't continue.
func (l *Loop) Resign(epoch kafka.LeaderEpoch) {
	l.post(func(now time.Time) error { return l.replica.Step(now, raft.Resign{Epoch: epoch}) })
}

// Handle serves a request of the quorum's APIs: Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch,
// FetchSnapshot, DescribeQuorum, AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter. listener is the
// name of the listener that received the request. req must not refer to memory that the caller
// reuses.
//
// Handle calls respond once, normally on the loop's goroutine. For a Fetch that waits for records,
// this may be much later. nil means that there is no response because the loop is closing.
func (l *Loop) Handle(listener string, req kmsg.Request, respond func(kmsg.Response)) {
	if !l.post(func(now time.Time) error { return l.replica.Handle(now, listener, req, respond) }) {
		respond(nil)
	}
}

// Status returns the replica's present state.
func (l *Loop) Status() raft.Status { return l.replica.Status() }

// TimestampAt is Replica.TimestampAt. It waits for the loop, so no callback may call it.
func (l *Loop) TimestampAt(offset kafka.Offset) int64 {
	result := make(chan int64, 1)
	if !l.post(func(time.Time) error {
		result <- l.replica.TimestampAt(offset)
		return nil
	}) {
		return 0
	}
	select {
	case timestamp := <-result:
		return timestamp
	case <-l.done:
		return 0
	}
}

// LatestSnapshot returns the id of the newest snapshot. ok is false if there is none.
func (l *Loop) LatestSnapshot() (id kafka.OffsetAndEpoch, ok bool) { return l.replica.LatestSnapshot() }

// CreateSnapshot begins a snapshot of the state at the end offset id.Offset. It fails with
// ErrSnapshotExists if there is already one at or above that offset. Don't write or freeze the
// snapshot in a callback: Freeze waits for the loop's goroutine.
func (l *Loop) CreateSnapshot(id kafka.OffsetAndEpoch, lastTimestamp time.Time) (*SnapshotWriter, error) {
	w, err := l.replica.CreateSnapshot(id, lastTimestamp)
	if err != nil {
		return nil, err
	}
	w.frozen = func() error {
		result := make(chan error, 1)
		if !l.post(func(now time.Time) error {
			err := l.replica.SnapshotCreated(now, id)
			result <- err
			return err
		}) {
			return ErrClosed
		}
		select {
		case err := <-result:
			return err
		case <-l.done:
			return ErrClosed
		}
	}
	return w, nil
}

// successionTimeout limits how long a leader that is shutting down waits for a successor. This is
// Kafka's value.
const successionTimeout = 5 * time.Second

// Shutdown makes this node leave the quorum. If it is the leader, it resigns and waits up to 5 s
// for another node to take over, or not at all if no other node can be elected. Shutdown returns
// early if ctx is done.
//
// Call it while the controller's listeners are still open to allow this node to vote for its
// successor. Until Close, the loop continues to vote and to follow the metadata log. A second call
// returns immediately.
func (l *Loop) Shutdown(ctx context.Context) {
	if !l.post(func(now time.Time) error { return l.replica.Step(now, raft.Shutdown{Timeout: successionTimeout}) }) {
		return
	}
	select {
	case <-l.replica.stopped:
	case <-ctx.Done():
	case <-l.done:
	}
}

// Close stops the goroutine and closes the log. Requests that are still waiting get nil as their
// response.
func (l *Loop) Close() error {
	l.stopOnce.Do(func() { close(l.stop) })
	l.started.Do(func() { close(l.done) })
	<-l.done
	l.working.Wait()
	l.posting.Lock()
	l.closed = true
	l.posting.Unlock()
	// If a write has failed, raft is ahead of the disk and could grant a vote that is not stored.
	l.replica.closing = true
	for {
		select {
		case f := <-l.inbox:
			// These messages arrived too late. Only run them to give their callers a response.
			if err := f(time.Now()); err != nil {
				l.log.Debug("ignored error while closing metadata log", "error", err)
			}
			continue
		default:
		}
		break
	}
	return l.replica.Close()
}
