package admission

import (
	"strings"
	"sync/atomic"
	"time"
)

// Gates has all gates of a node.
type Gates struct {
	// Processors is for the handlers of requests. Package admissionloop sets its limit.
	Processors *Gate
	// Handshakes is for the computations of TLS handshakes. Package admissionloop sets its limit.
	Handshakes *Gate
	Dirs       []Dir
}

// Dir has the gates of a log directory. Those of the zero Dir admit everything.
type Dir struct {
	Path string
	// Writes and Calls bound the threads, because a call to the file system holds one until it
	// returns. Writes is for the calls that change or sync something, and Calls for the others.
	// They are apart because a frozen file system can still be read.
	Writes, Calls *Gate
	// Reads is for reads that miss the page cache. A holder of its turn may enter Calls.
	Reads *Gate

	busy *atomic.Bool
}

// SetBusy says whether failure detection finds the volume saturated. A few writers can do that
// without ever waiting at a gate.
func (d Dir) SetBusy(busy bool) {
	if d.busy != nil {
		d.busy.Store(busy)
	}
}

func (d Dir) isBusy() bool { return d.busy != nil && d.busy.Load() }

const (
	// The directories share allCalls for their Writes, and again for their Calls. Each gets between
	// minCalls, which leaves room for appends beside a round of 16 syncs, and maxCalls.
	allCalls, minCalls, maxCalls = 256, 24, 64
	// firstReads is the limit of Dir.Reads until its user sets one.
	firstReads = 4
)

// HandshakesFor returns the limit of Gates.Handshakes. It leaves a processor to other work.
func HandshakesFor(processors int) int { return max(processors-1, 1) }

// NewGates returns the gates for a node with these log directories.
func NewGates(dirs []string, processors int, now func() time.Time) *Gates {
	g := &Gates{Processors: NewGate(processors, now), Handshakes: NewGate(HandshakesFor(processors), now)}
	for _, path := range dirs {
		calls := min(max(allCalls/len(dirs), minCalls), maxCalls)
		g.Dirs = append(g.Dirs, Dir{
			Path:   strings.TrimSuffix(path, "/"),
			Writes: NewGate(calls, now),
			Calls:  NewGate(calls, now),
			Reads:  NewGate(firstReads, now),
			busy:   new(atomic.Bool),
		})
	}
	return g
}

// Dir returns the gates of the log directory that has this path or contains it. It returns the zero
// Dir if there is none, or if g is nil.
func (g *Gates) Dir(path string) Dir {
	var found Dir
	if g == nil {
		return found
	}
	for _, d := range g.Dirs {
		if contains(d.Path, path) && len(d.Path) >= len(found.Path) {
			found = d
		}
	}
	return found
}

// contains reports whether path is dir or lies below it.
func contains(dir, path string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || rest[0] == '/')
}
