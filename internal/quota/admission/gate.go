package admission

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

// Gate limits the work that uses a resource at the same time. A nil Gate admits everything.
type Gate struct {
	now     func() time.Time
	limit   atomic.Int64
	running atomic.Int64
	ended   atomic.Uint64
	queued  atomic.Int64 // the sum of stats.Waiting
	ages    turnAges

	mu      sync.Mutex
	lines   [Classes]line
	round   round
	stats   Stats
	counted time.Time // the times in stats are summed up to here
	since   time.Time // since then, something has always been waiting
	moved   time.Time // when the last waiter got its turn, or since, whichever is later
}

// Stats describes a gate at one moment.
type Stats struct {
	Limit, Running int
	Waiting        [Classes]int
	// Waits counts the work that had to wait. Waited sums up its time, with the waits that go on.
	Waits  [Classes]int64
	Waited [Classes]time.Duration
	// Oldest is the time for which the first of a class has been waiting.
	Oldest [Classes]time.Duration
	// Saturated sums up the times in which something was waiting.
	Saturated time.Duration
	// SaturatedFor is the time since nothing was waiting. StalledFor is the part of it since a
	// waiter last got its turn.
	SaturatedFor, StalledFor time.Duration
	// Pressure is the share of about the last pressureTime in which something was waiting.
	Pressure float64
	// Longest is a time that some turn under way has lasted at least. See Watch.Look.
	Longest time.Duration
}

const pressureTime = 10 * time.Second

// Turn is the permission to use a resource. The zero Turn holds nothing.
type Turn struct {
	gate  *Gate
	group *atomic.Int64 // see turnAges
	until time.Time     // the end of its time slice, if it comes from Grant
}

// NewGate returns a gate for limit turns at a time.
func NewGate(limit int, now func() time.Time) *Gate {
	g := &Gate{now: now}
	g.limit.Store(int64(limit))
	return g
}

// Enter waits for a turn. Its holder must not enter the same gate again before it leaves.
func (g *Gate) Enter(c Class) Turn {
	if turn, ok := g.TryEnter(c); ok {
		return turn
	}
	w := waiters.Get().(*waiter)
	defer waiters.Put(w)
	w.admitted.Add(1)
	g.enqueue(c, w)
	w.admitted.Wait()
	if w.slice > 0 {
		return Turn{g, g.ages.join(), g.now().Add(w.slice)}
	}
	return Turn{gate: g, group: g.ages.join()}
}

// TryEnter returns a turn if that needs no wait.
func (g *Gate) TryEnter(c Class) (Turn, bool) {
	if g == nil || c == Control {
		return Turn{}, true
	}
	if g.queued.Load() > 0 || !g.take() {
		return Turn{}, false
	}
	return Turn{gate: g, group: g.ages.join()}, true
}

// take begins a turn, unless the gate is at its limit.
func (g *Gate) take() bool {
	for {
		n := g.running.Load()
		if n >= g.limit.Load() {
			return false
		}
		if g.running.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Leave ends a turn. Call it once.
func (t Turn) Leave() {
	g := t.gate
	if g == nil {
		return
	}
	t.group.Add(-1)
	g.ended.Add(1)
	g.running.Add(-1)
	if !t.until.IsZero() {
		g.Grant(t.until.Sub(g.now()))
	}
	g.admit()
}

// SetLimit changes the number of turns at a time. Turns under way go on.
func (g *Gate) SetLimit(limit int) {
	g.limit.Store(int64(limit))
	g.admit()
}

// Grant lets waiters in whatever the limit, one after the other, until their turns have taken the
// given time. A turn that takes longer goes on, but is the last one.
func (g *Gate) Grant(slice time.Duration) {
	if slice <= 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.queued.Load() > 0 {
		g.running.Add(1)
		g.wakeNextLocked(slice)
	}
}

// Waiting returns the number of waiters. It takes no lock.
func (g *Gate) Waiting() int {
	if g == nil {
		return 0
	}
	return int(g.queued.Load())
}

// Count returns how many turns are under way, and how many have ended. It takes no lock.
func (g *Gate) Count() (running, ended uint64) {
	if g == nil {
		return 0, 0
	}
	return uint64(g.running.Load()), g.ended.Load()
}

// Stats returns the gate's state and counters.
func (g *Gate) Stats() Stats {
	if g == nil {
		return Stats{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.countTimeLocked()
	s := g.stats
	s.Longest = time.Duration(g.ages.looks.Load()) * dirhealth.LookEvery
	s.Limit, s.Running = int(g.limit.Load()), int(g.running.Load())
	for c, l := range g.lines {
		if l.head != nil {
			s.Oldest[c] = now.Sub(l.head.arrived)
			s.SaturatedFor, s.StalledFor = now.Sub(g.since), now.Sub(g.moved)
		}
	}
	return s
}

func (g *Gate) enqueue(c Class, w *waiter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w.arrived = g.countTimeLocked()
	g.lines[c].push(w)
	g.stats.Waiting[c]++
	g.stats.Waits[c]++
	if g.queued.Add(1) == 1 {
		g.since, g.moved = w.arrived, w.arrived
	}
	g.admitLocked() // a turn may have ended before its holder could see this waiter
}

// admit gives the free turns to waiters.
func (g *Gate) admit() {
	if g.queued.Load() == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.admitLocked()
}

func (g *Gate) admitLocked() {
	for g.queued.Load() > 0 && g.take() {
		g.wakeNextLocked(0)
	}
}

func (g *Gate) wakeNextLocked(slice time.Duration) {
	g.moved = g.countTimeLocked()
	c := g.round.next(&g.stats.Waiting)
	g.stats.Waiting[c]--
	g.queued.Add(-1)
	w := g.lines[c].pop()
	w.slice = slice
	w.admitted.Done()
}

// countTimeLocked brings the sums of time up to date, and returns the time. It must precede each
// change of the waiters.
func (g *Gate) countTimeLocked() time.Time {
	now := g.now()
	passed := now.Sub(g.counted)
	kept := math.Exp(-passed.Seconds() / pressureTime.Seconds())
	g.stats.Pressure *= kept
	if g.queued.Load() > 0 {
		g.stats.Pressure += 1 - kept
		g.stats.Saturated += passed
		for c, n := range g.stats.Waiting {
			g.stats.Waited[c] += passed * time.Duration(n)
		}
	}
	g.counted = now
	return now
}

// waiter is a goroutine in Enter.
type waiter struct {
	arrived  time.Time
	admitted sync.WaitGroup
	slice    time.Duration // 0 unless Grant has admitted it
	next     *waiter
}

var waiters = sync.Pool{New: func() any { return new(waiter) }}

// line has the waiters of one class, oldest first.
type line struct{ head, tail *waiter }

func (l *line) push(w *waiter) {
	if l.head == nil {
		l.head = w
	} else {
		l.tail.next = w
	}
	l.tail = w
}

func (l *line) pop() *waiter {
	w := l.head
	l.head, w.next = w.next, nil
	return w
}
