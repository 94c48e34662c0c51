package admissionloop

// Go runs its goroutines in the order in which they became ready. With thousands of busy
// connections, a heartbeat therefore waits behind all of them, and the node looks silent.
//
// The obvious remedy is a semaphore around the handlers. It fails in three ways. Short handlers
// never find it taken, because they wait in Go's run queue before they get to it. Handlers that
// block on one stalled disk keep all others out. And Go reads the network only every 10 ms while
// its processors have work, which under a CPU quota adds up to seconds.
//
// So Processors watches the run queue. While that is short, nobody needs a turn. When it is long,
// the gate closes, and the clients move from the run queue into the gate. Whenever a processor has
// run out of other work and has read the network, the clients get it for a short time slice. A
// handler that blocks leaves its processor idle, which begins the next slice.
//
// Only the processors that the system really gives count. share.go measures them.

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

// These values are guesses that the tests of overload have confirmed.
const (
	// longQueue is the number of ready goroutines for each processor above which turns begin.
	longQueue = 8
	// lookEvery is the least time between two looks at the run queue while nobody needs a turn.
	lookEvery = 4 * time.Millisecond
	// idleSlice is the clients' time on an idle processor. busySlice is their time on half of the
	// processors if none is idle. That chance comes only about every 10 ms.
	idleSlice, busySlice = time.Millisecond, 5 * time.Millisecond
	// longHandlers is how many handlers that have outlasted their slice may share a processor.
	longHandlers = 3
	// patience is how long each ready goroutine may delay the next turn. Without this end, other
	// busy goroutines could be taken for the holders of turns for ever.
	patience = 50 * time.Millisecond
)

// Processors decides when work needs a turn for the CPU. With a nil *Processors, it never does.
type Processors struct {
	gate, handshakes *admission.Gate
	began            time.Time
	system           system

	nextLook atomic.Int64 // as the time since began
	wasLong  atomic.Bool  // the run queue at the last look
	scarce   atomic.Bool  // ration is running
	closed   atomic.Bool
	running  sync.WaitGroup

	measured  atomic.Int64  // processors; math.MaxInt32 without a measurement
	measuring atomic.Bool   // the goroutine that sets it may use shortAt and call setShare
	shortAt   time.Duration // when CPU time was last found short, since began
}

// system is a scheduler, or the model of a test.
type system interface {
	processors() int
	ready() int
	cpuTime() time.Duration
	awaitIdle() bool
	close()
}

// NewProcessors takes control of the limits of two gates. The first admits everything until the
// processors are scarce. handshakes may be nil.
func NewProcessors(gate, handshakes *admission.Gate) (*Processors, error) {
	s, err := newScheduler()
	if err != nil {
		return nil, err
	}
	return processorsOn(s, gate, handshakes), nil
}

func processorsOn(s system, gate, handshakes *admission.Gate) *Processors {
	p := &Processors{gate: gate, handshakes: handshakes, began: time.Now(), system: s}
	gate.SetLimit(math.MaxInt32)
	p.measured.Store(math.MaxInt32)
	return p
}

// Gate returns the gate to enter before some work, or nil if the work needs no turn.
func (p *Processors) Gate(now time.Time) *admission.Gate {
	if p == nil {
		return nil
	}
	if p.scarce.Load() {
		return p.gate
	}
	at, due := now.Sub(p.began), p.nextLook.Load()
	if int64(at) >= due && p.nextLook.CompareAndSwap(due, int64(at+lookEvery)) {
		p.look(at)
	}
	return nil
}

// look begins the turns if the run queue is long twice in a row. A short burst needs none.
func (p *Processors) look(at time.Duration) {
	ready, perProcessor := p.system.ready(), longQueue
	if p.isLimited() { // each has a thread, and takes as much of the CPU as a heartbeat
		perProcessor = longHandlers
	}
	long := ready > perProcessor*p.usable()
	if p.wasLong.Swap(long) && long && p.scarce.CompareAndSwap(false, true) {
		p.gate.SetLimit(0)
		p.running.Go(p.ration)
	}
	p.reviewShare(at, ready)
}

// ration lets the waiters in, and returns when a processor finds none.
func (p *Processors) ration() {
	for p.system.awaitIdle() {
		limited := p.isLimited()
		if limited {
			p.awaitUsable()
		}
		if p.gate.Waiting() == 0 {
			break
		}
		ready := p.system.ready()
		p.reviewShare(time.Since(p.began), ready) // nobody looks meanwhile
		n, slice := slicesFor(p.usable(), ready, p.gate.Stats())
		if limited {
			slice = busySlice // a shorter one would often end long before awaitUsable notices it
		}
		for range n {
			p.gate.Grant(slice)
		}
	}
	p.gate.SetLimit(math.MaxInt32)
	p.scarce.Store(false)
}

// slicesFor returns how many time slices to grant now, and their length.
func slicesFor(processors, ready int, gate admission.Stats) (int, time.Duration) {
	if idle := processors - ready; idle > 0 {
		return idle, idleSlice
	}
	// Holders of turns may also be blocked, and the cleaner or the fetchers may have the CPU.
	mayBeBusyWithClients := min(gate.Running, ready) >= longHandlers*processors
	if mayBeBusyWithClients && gate.StalledFor < time.Duration(ready)*patience {
		return 0, 0
	}
	return max(processors/2, 1), busySlice
}

// Close waits for the goroutines. Nobody may call Gate any more.
func (p *Processors) Close() {
	if p != nil {
		p.closed.Store(true)
		p.running.Wait()
		p.system.close()
	}
}
