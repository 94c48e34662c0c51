package admissionloop

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

func newProcessors(t *testing.T) *Processors {
	p, err := NewProcessors(admission.NewGate(1, time.Now), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// crowd starts many clients that work until stop is set, and returns when most of them wait in the
// gate instead of the run queue.
func crowd(p *Processors, all *sync.WaitGroup, stop *atomic.Bool, work func()) (clients int) {
	clients = 100 * runtime.GOMAXPROCS(0)
	for range clients {
		all.Go(func() {
			for last := false; !last; runtime.Gosched() {
				last = stop.Load()
				turn := p.Gate(time.Now()).Enter(admission.Client)
				work()
				turn.Leave()
			}
		})
	}
	for p.gate.Waiting() < clients*3/4 {
		runtime.Gosched()
	}
	return clients
}

func TestTurnsBeginAndEndWithTheLoad(t *testing.T) {
	p := newProcessors(t)
	if p.Gate(time.Now()) != nil {
		t.Fatal("an idle process needs turns")
	}
	var all sync.WaitGroup
	var stop atomic.Bool
	crowd(p, &all, &stop, func() {})
	stop.Store(true)
	all.Wait()
	p.running.Wait()
	if p.Gate(time.Now()) != nil {
		t.Error("the turns have outlasted the load")
	}
}

func TestBlockedHandlersKeepNobodyOut(t *testing.T) {
	p := newProcessors(t)
	var all sync.WaitGroup
	var stalled atomic.Bool
	blocked, thaw := make(chan bool, 1<<16), make(chan struct{})
	clients := crowd(p, &all, &stalled, func() {
		if stalled.Load() {
			blocked <- true
			<-thaw
		}
	})
	stalled.Store(true)
	for range clients {
		<-blocked
	}
	close(thaw)
	if p.gate.Stats().Waits[admission.Client] == 0 {
		t.Error("nobody has waited")
	}
	all.Wait()
}

func TestSlicesFor(t *testing.T) {
	f := func(ready, running int, stalled time.Duration, want int, wantSlice time.Duration) {
		t.Helper()
		if n, slice := slicesFor(4, ready, admission.Stats{Running: running, StalledFor: stalled}); n != want || slice != wantSlice {
			t.Errorf("%d slices of %v, want %d of %v", n, slice, want, wantSlice)
		}
	}
	f(1, 1000, 0, 3, idleSlice)          // the holders are blocked
	f(9, 0, 0, 2, busySlice)             // other work has the processors
	f(5, 99, 0, 2, busySlice)            // both
	f(12, 12, time.Millisecond, 0, 0)    // long handlers have them
	f(12, 12, time.Second, 2, busySlice) // that can't be known for sure
}
