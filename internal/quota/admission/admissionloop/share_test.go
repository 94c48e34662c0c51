package admissionloop

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

// host is a model of a process whose threads share some cores equally. It has no run queue of Go,
// so it only fits a process that sees more processors than it gets.
type host struct {
	seen       int
	millicores atomic.Int64
	working    atomic.Int64
	used       atomic.Int64 // CPU time
}

func (h *host) processors() int        { return h.seen }
func (h *host) ready() int             { return int(h.working.Load()) }
func (h *host) cpuTime() time.Duration { return time.Duration(h.used.Load()) }
func (h *host) close()                 {}

func (h *host) awaitIdle() bool {
	time.Sleep(time.Millisecond)
	return true
}

// work returns when the caller has got some CPU time.
func (h *host) work(left time.Duration) {
	const step = 2 * time.Millisecond
	h.working.Add(1)
	defer h.working.Add(-1)
	for left > 0 {
		got := min(step*time.Duration(h.millicores.Load())/1000/time.Duration(h.working.Load()), step)
		time.Sleep(step)
		h.used.Add(int64(got))
		left -= got
	}
}

// withHost runs a test on a host. Its function load starts clients that each work without a pause.
func withHost(t *testing.T, seen int, millicores int64, test func(h *host, p *Processors, load func(clients int) (stop func()))) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{seen: seen}
		h.millicores.Store(millicores)
		gates := admission.NewGates(nil, seen, time.Now)
		p := processorsOn(h, gates.Processors, gates.Handshakes)
		defer p.Close()
		test(h, p, func(clients int) func() {
			var all sync.WaitGroup
			var stopped atomic.Bool
			for range clients {
				time.Sleep(10 * time.Millisecond)
				all.Go(func() {
					for !stopped.Load() {
						turn := p.Gate(time.Now()).Enter(admission.Client)
						if !stopped.Load() {
							h.work(6 * time.Millisecond)
						}
						turn.Leave()
					}
				})
			}
			return func() {
				stopped.Store(true)
				all.Wait()
			}
		})
	})
}

// Whatever GOMAXPROCS is, few clients compete with the heartbeats for a small share.
func TestSmallShareKeepsTheQueueShort(t *testing.T) {
	for _, seen := range []int{16, 64} {
		withHost(t, seen, 125, func(h *host, p *Processors, load func(int) func()) {
			defer load(400)()
			before := h.cpuTime()
			for range 40 {
				time.Sleep(50 * time.Millisecond)
				if h.ready() > longQueue*leastProcessors {
					t.Fatalf("with %d processors, %d goroutines are ready", seen, h.ready())
				}
			}
			if used := h.cpuTime() - before; used < 200*time.Millisecond {
				t.Errorf("with %d processors, the clients got %v of 250ms", seen, used)
			}
			if limit := p.handshakes.Stats().Limit; limit != 1 {
				t.Errorf("with %d processors, %d handshakes may run", seen, limit)
			}
		})
	}
}

func TestGateFollowsAGrowingShare(t *testing.T) {
	withHost(t, 64, 125, func(h *host, p *Processors, load func(int) func()) {
		defer load(200)()
		h.millicores.Store(64_000)
		time.Sleep(2 * time.Second)
		if p.usable() != 64 {
			t.Errorf("%d processors are in use", p.usable())
		}
	})
}

// A process that gets what it asks for is ready for a sudden rise of its load.
func TestModerateLoadKeepsAllProcessors(t *testing.T) {
	withHost(t, 64, 64_000, func(_ *host, p *Processors, load func(int) func()) {
		defer load(20)()
		time.Sleep(time.Second)
		if p.usable() != 64 || p.scarce.Load() {
			t.Errorf("%d processors are in use", p.usable())
		}
	})
}

func TestMeasurementExpires(t *testing.T) {
	withHost(t, 64, 125, func(_ *host, p *Processors, load func(int) func()) {
		load(100)()
		f := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			if p.Gate(time.Now()) != nil || p.usable() != want || p.handshakes.Stats().Limit != want-1 {
				t.Errorf("%d processors, want %d and an open gate", p.usable(), want)
			}
		}
		f(time.Second, 2)
		f(trustTime, 64)
	})
}

// Requests that arrive together see a long queue, although the process is mostly idle.
func TestBurstsAreNoBacklog(t *testing.T) {
	withHost(t, 64, 64_000, func(h *host, p *Processors, _ func(int) func()) {
		for range 50 {
			h.working.Store(100)
			gate := p.Gate(time.Now())
			h.working.Store(0)
			time.Sleep(45 * time.Millisecond)
			if gate != nil || p.usable() != 64 {
				t.Fatalf("bursts have left %d processors", p.usable())
			}
		}
	})
}

// A host that was short of CPU time for a moment gets all its processors back, even if it is never
// idle again.
func TestMeasurementExpiresUnderModerateLoad(t *testing.T) {
	withHost(t, 64, 125, func(h *host, p *Processors, load func(int) func()) {
		defer load(5)()
		time.Sleep(time.Second)
		if !p.isLimited() {
			t.Fatal("the shortage wasn't noticed")
		}
		h.millicores.Store(64_000)
		time.Sleep(trustTime + time.Second)
		if p.usable() != 64 {
			t.Errorf("%d processors are in use", p.usable())
		}
	})
}

// Clients that wait show that the measurement is still needed.
func TestMeasurementHoldsUnderOverload(t *testing.T) {
	withHost(t, 64, 500, func(_ *host, p *Processors, load func(int) func()) {
		defer load(100)()
		for began := time.Now(); time.Since(began) < 2*trustTime; time.Sleep(sampleEvery) {
			if p.usable() != leastProcessors {
				t.Fatalf("after %v, %d processors are in use", time.Since(began), p.usable())
			}
		}
	})
}

// One handshake at a time uses at most one processor, however many the host could give.
func TestHandshakesFollowTheShare(t *testing.T) {
	f := func(millicores int64, want int) {
		withHost(t, 64, 125, func(h *host, p *Processors, load func(int) func()) {
			load(100)()
			h.millicores.Store(millicores)
			end := time.Now().Add(2 * trustTime)
			var all sync.WaitGroup
			defer all.Wait()
			for range 100 {
				all.Go(func() {
					for time.Now().Before(end) {
						p.Gate(time.Now())
						turn := p.handshakes.Enter(admission.Background)
						time.Sleep(time.Millisecond) // until the next one runs
						h.work(20 * time.Millisecond)
						turn.Leave()
					}
				})
			}
			for time.Sleep(3 * time.Second); time.Now().Before(end); time.Sleep(sampleEvery) {
				if limit := p.handshakes.Stats().Limit; limit != want {
					t.Fatalf("with %d millicores, %d handshakes may run, want %d", millicores, limit, want)
				}
			}
		})
	}
	f(125, 1)
	f(64_000, 63)
}
