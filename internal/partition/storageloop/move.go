package storageloop

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/partition/replica"
)

// Moving is a replica moving to another log directory. *replica.Replica implements it.
type Moving interface {
	Move(now time.Time, limit int, buf []byte) (replica.MoveState, int, []byte)
}

// MoverOptions configures a Mover.
type MoverOptions struct {
	Threads int // num.replica.alter.log.dirs.threads; from 1 to maxThreads
	// Rate returns replica.alter.log.dirs.io.max.bytes.per.second, the limit for all moves
	// together. It is called before each chunk.
	Rate func() int64
}

// moveBytes is the number of bytes copied at a time, matching the size of Kafka's fetches
// (replica.fetch.max.bytes).
const moveBytes = 1 << 20

// Mover copies replicas from one log directory to another, on its own goroutines. The replica
// determines the next step.
type Mover struct {
	o    MoverOptions
	wake chan struct{}
	stop chan struct{}
	done sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	queue   []Moving   // replicas with pending work
	queued  map[Moving]bool
	working map[Moving]bool // replicas whose Move is running
	again   map[Moving]bool // replicas in working added again in the meantime
	stopped bool

	// paid is the time by which everything copied so far would have been copied at the configured
	// rate, in ns since began.
	paid  atomic.Int64
	began time.Time
}

// NewMover returns a Mover. It is idle until Start.
func NewMover(o MoverOptions) *Mover {
	o.Threads = min(max(o.Threads, 1), maxThreads)
	return &Mover{
		o: o, wake: make(chan struct{}, o.Threads), stop: make(chan struct{}), began: time.Now(),
		queued: make(map[Moving]bool), working: make(map[Moving]bool), again: make(map[Moving]bool),
	}
}

// Start starts the goroutines.
func (m *Mover) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopped {
		return
	}
	for range m.o.Threads {
		m.done.Go(m.run)
	}
}

// Stop stops the goroutines after their current chunk and waits for them. It may be called more
// than once.
func (m *Mover) Stop() {
	m.mu.Lock()
	if !m.stopped {
		m.stopped = true
		close(m.stop)
	}
	m.mu.Unlock()
	m.done.Wait()
}

// Add queues a replica that has data to move. It doesn't block and may be called repeatedly for the
// same replica.
func (m *Mover) Add(r Moving) {
	m.mu.Lock()
	switch {
	case m.working[r]:
		m.again[r] = true
	case !m.queued[r]:
		m.queued[r] = true
		m.queue = append(m.queue, r)
	}
	m.mu.Unlock()
	select {
	case m.wake <- struct{}{}:
	default: // enough wake-ups are already pending
	}
}

func (m *Mover) next() Moving {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.queue) == 0 {
		return nil
	}
	r := m.queue[0]
	m.queue[0] = nil
	m.queue = m.queue[1:]
	delete(m.queued, r)
	m.working[r] = true
	return r
}

// moved records that a chunk has been copied. more is set if the replica has more to move.
func (m *Mover) moved(r Moving, more bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.working, r)
	if more || m.again[r] {
		m.queued[r] = true
		m.queue = append(m.queue, r)
	}
	delete(m.again, r)
}

// run is the copying goroutine. It copies one chunk per replica in turn, allowing all of them to
// make progress.
func (m *Mover) run() {
	var buf []byte
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		r := m.next()
		if r == nil {
			select {
			case <-m.stop:
				return
			case <-m.wake:
			}
			continue
		}
		rate := max(m.o.Rate(), 1)
		if !m.await(timer) {
			m.moved(r, true)
			return
		}
		state, n, b := r.Move(time.Now(), int(min(moveBytes, rate)), buf)
		buf = b
		m.pay(n, rate)
		m.moved(r, state == replica.MoveMore)
		if cap(buf) > 4*moveBytes {
			buf = nil // don't retain the memory of one huge batch
		}
	}
}

// await blocks until the rate limit allows more copying. It returns false if the Mover was stopped.
func (m *Mover) await(timer *time.Timer) bool {
	wait := time.Duration(m.paid.Load()) - time.Since(m.began)
	if wait <= 0 {
		select {
		case <-m.stop:
			return false
		default:
			return true
		}
	}
	timer.Reset(wait)
	select {
	case <-m.stop:
		return false
	case <-timer.C:
		return true
	}
}

// pay accounts for n copied bytes. Unused capacity doesn't accumulate.
func (m *Mover) pay(n int, rate int64) {
	cost := int64(float64(n) / float64(rate) * float64(time.Second))
	for {
		old := m.paid.Load()
		if m.paid.CompareAndSwap(old, max(old, int64(time.Since(m.began)))+cost) {
			return
		}
	}
}
