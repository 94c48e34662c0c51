package disk

// The writeback follows the average rate of the appends, not their bursts. A burst of a few seconds
// thus stays in the page cache at first, and doesn't share the CPU with its own writeback. And the
// pieces of logs that grow in step don't reach a slow disk all at once.

import (
	"math"
	"time"
)

const (
	// paceMemory is about how far back the average reaches. With paceFactor, the writeback is as
	// fast as a new, lasting load after 10 s, and has then left 6 s of it behind.
	paceMemory = 15 * time.Second
	paceFactor = 2
	leastPace  = 1 << 20 // bytes per second
	// A burst is a rate in the last burstMemory of at least leastBurst, and burstFactor times the
	// average. A new, lasting load counts as one for 4 s.
	burstMemory = 250 * time.Millisecond
	burstFactor = 4
	leastBurst  = 32 << 20
	// leastPause limits a directory to 250 pieces per second. Above that rate the pieces grow.
	leastPause = 4 * time.Millisecond
)

// Pace decides how fast pieces are written back.
type Pace struct {
	at              time.Time
	appended        int64
	average, recent float64 // bytes per second
}

// Note takes the bytes that have been appended up to now.
func (p *Pace) Note(now time.Time, appended int64) {
	elapsed, added := now.Sub(p.at), float64(appended-p.appended)
	fading := func(memory time.Duration) float64 { return math.Exp(-elapsed.Seconds() / memory.Seconds()) }
	p.average = p.average*fading(paceMemory) + added/paceMemory.Seconds()
	// A busy disk can block the caller for seconds. The bytes of that time are no burst.
	p.recent = p.recent*fading(burstMemory) + added/max(burstMemory, elapsed).Seconds()
	p.at, p.appended = now, appended
}

// BurstPause returns how long to take no piece, or 0. Even a few would slow a burst down, because
// the file system holds a file's appends up while it finds blocks for a piece.
func (p *Pace) BurstPause() time.Duration {
	if p.recent > max(burstFactor*p.average, leastBurst) {
		return burstMemory / 10
	}
	return 0
}

func (p *Pace) rate() float64 { return max(paceFactor*p.average, leastPace) }

// Most returns the size that a piece may have if the usual one is too small for the rate. It allows
// for the time that starting a piece takes.
func (p *Pace) Most() int64 { return int64(p.rate() * (2 * leastPause).Seconds()) }

// Pause returns the wait after a piece whose start took some time. That call blocks while the
// disk's queue is full, and syncs then need their share of it.
func (p *Pace) Pause(piece Piece, took time.Duration) time.Duration {
	share := time.Duration(float64(piece.size()) / p.rate() * float64(time.Second))
	return max(leastPause, took, share-took)
}
