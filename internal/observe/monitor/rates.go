package monitor

import (
	"sync"
	"time"
)

// rateWindow is the default of Kafka's metrics.sample.window.ms.
const rateWindow = 30 * time.Second

// rates derives rates from totals during a scrape, so that an event needs no clock and no lock.
type rates struct {
	started time.Time // when all totals were 0

	mu     sync.Mutex
	byName map[string]readings
}

// readings has two earlier values of a total, which are at least rateWindow apart.
type readings struct{ older, newer reading }

type reading struct {
	at    time.Time
	total int64
}

// perSecond returns the growth of a total since a scrape that is at least rateWindow old, or since
// the start. Names are never forgotten, so clients must not choose them.
func (r *rates) perSecond(now time.Time, name string, total int64) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	past, ok := r.byName[name]
	if !ok {
		past = readings{reading{at: r.started}, reading{at: r.started}}
	}
	if now.Sub(past.newer.at) >= rateWindow {
		past = readings{past.newer, reading{now, total}}
	}
	if r.byName == nil {
		r.byName = map[string]readings{}
	}
	r.byName[name] = past
	growth := max(total-past.older.total, 0) // a listener may have been replaced
	return float64(growth) / max(now.Sub(past.older.at), time.Millisecond).Seconds()
}

// idleRatio returns the recent share of time in which a goroutine didn't work.
func (r *rates) idleRatio(name string, busyNanos int64) float64 {
	return max(0, 1-r.perSecond(time.Now(), name, busyNanos)/float64(time.Second))
}
