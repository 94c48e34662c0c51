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
//  1. Up to freeBytes cost nothing. Ordinary batches need no more.
//  2. For up to turnBytes, a Reader waits for one of Limits.Turns.
//  3. For more, it waits until no other Reader has that much.
//  4. What exceeds the Limits is refused.
//
// A Reader keeps its turn until Close. So a goroutine must not wait for anything else meanwhile,
// and must not read two compressed batches at a time.
const (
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

// gate lets a number of Readers in.
type gate struct {
	mu     sync.Mutex
	left   sync.Cond
	inside int
}

var usualTurns, largeTurn gate

func (g *gate) enter(most int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.left.L == nil {
		g.left.L = &g.mu
	}
	for g.inside >= most {
		g.left.Wait()
	}
	g.inside++
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inside--
	g.left.Broadcast()
}

// Reserve waits until the Reader, or its caller, may take that much memory. The holder of the large
// turn never waits, so Readers can't block each other for good.
func (r *Reader) Reserve(bytes int) {
	if bytes <= freeBytes || r.turn == &largeTurn {
		return
	}
	switch turns := CurrentLimits().Turns; {
	case turns == 0:
	case bytes > turnBytes:
		largeTurn.enter(1)
		r.endTurn()
		r.turn = &largeTurn
	case r.turn == nil:
		usualTurns.enter(turns)
		r.turn = &usualTurns
	}
}

func (r *Reader) endTurn() {
	if r.turn != nil {
		r.turn.leave()
		r.turn = nil
	}
}
