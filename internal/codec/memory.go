package codec

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
)

// A few compressed bytes decide how much memory their reader needs: for a window, a block or a
// record. So all Readers of a process share these rules:
//
//  1. Up to freeBytes cost nothing. Ordinary batches need no more. Encoders announce larger windows
//     and blocks than they fill, so a Reader tries this size first.
//  2. For up to turnBytes, a Reader waits for one of Limits.Turns.
//  3. For more, it waits until no other Reader has that much. It first gives up its turn and its
//     window, so that it delays no smaller Reader.
//  4. What exceeds the Limits is refused.
//
// A Reader keeps its turn until Close. So a goroutine must not wait for anything else meanwhile,
// and must not read two compressed batches at a time.
const (
	// freeBytes is the window of zstd's default level, and twice the clients' default for a batch.
	freeBytes = 2 << 20
	// turnBytes is the largest window of zstd's levels below the "ultra" ones.
	turnBytes = 8 << 20
	// MaxWindow is the limit of zstd's reference decoder (2^27), and therefore also Kafka's.
	MaxWindow = 128 << 20
)

// Limits bounds the memory of all Readers in a process.
type Limits struct {
	Window int // how far compressed data may refer back; at most MaxWindow counts
	Held   int // how much output a caller may hold at once
	Turns  int // 0 means that no Reader waits, as in a tool that reads one batch after the other
}

// ErrWindow means that compressed data is valid, but refers back further than Limits.Window.
var ErrWindow = errors.New("the compressed data needs a larger window than the memory allows")

var limits atomic.Pointer[Limits]

// SetLimits applies to the whole process, like the memory that it divides. Until it is called,
// the limits are those of a large machine.
func SetLimits(l Limits) {
	l.Window = min(max(l.Window, turnBytes), MaxWindow)
	l.Held = min(max(l.Held, freeBytes), math.MaxInt32)
	limits.Store(&l)
}

// CurrentLimits returns the limits of this process.
func CurrentLimits() Limits {
	if l := limits.Load(); l != nil {
		return *l
	}
	return Limits{Window: MaxWindow, Held: 128 << 20}
}

// gate lets a number of Readers in, in the order of their arrival.
type gate struct {
	mu      sync.Mutex
	next    sync.Cond // Signal wakes the Reader that has waited longest
	inside  int
	waiting int
}

var usualTurns, largeTurn gate

func (g *gate) enter(most int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside < most {
		g.inside++
		return
	}
	if g.next.L == nil {
		g.next.L = &g.mu
	}
	g.waiting++
	g.next.Wait()
}

// leave hands the turn over. If it became free instead, a newcomer could overtake the waiters.
func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waiting == 0 {
		g.inside--
		return
	}
	g.waiting--
	g.next.Signal()
}

// MayWait reports whether Reserve needs another turn for that much memory. The caller should then
// drop its own large buffers first, because no turn covers them during the wait.
func (r *Reader) MayWait(bytes int) bool {
	covered := bytes <= freeBytes || (r.turn == &usualTurns && bytes <= turnBytes) || r.turn == &largeTurn
	return !covered && CurrentLimits().Turns > 0
}

// Reserve waits until the Reader, or its caller, may take that much memory. No Reader waits while
// it has a turn, so Readers can't block each other for good.
func (r *Reader) Reserve(bytes int) {
	if !r.MayWait(bytes) {
		return
	}
	if r.zstd.window > freeBytes {
		r.zstd.release() // More opens it again
	}
	r.endTurn()
	turn, most := &usualTurns, CurrentLimits().Turns
	if bytes > turnBytes {
		turn, most = &largeTurn, 1
	}
	turn.enter(max(most, 1))
	r.turn = turn
}

func (r *Reader) endTurn() {
	if r.turn != nil {
		r.turn.leave()
		r.turn = nil
	}
}
