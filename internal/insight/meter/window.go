package meter

import (
	"math"
	"sync"
	"time"
)

// sampleTime is the default of Kafka's metrics.sample.window.ms. Kafka keeps two samples, too.
const sampleTime = 30 * time.Second

// Window sums up the values of the last 30 to 60 seconds, for Kafka's attributes that end in -rate,
// -avg and -max. It takes a lock, so it is for events that are rarer than requests. The zero value
// is ready to use.
type Window struct {
	mu           sync.Mutex
	older, newer sample
	newerSince   time.Time
}

type sample struct{ count, sum, max float64 }

// Recent describes the values in a Window. Without values, Mean and Max are NaN.
type Recent struct {
	PerSecond float64 // of their sum
	Mean, Max float64
}

// Add adds a value that is not negative.
func (w *Window) Add(now time.Time, v float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advanceLocked(now)
	w.newer = sample{w.newer.count + 1, w.newer.sum + v, max(w.newer.max, v)}
}

// AddTime adds the milliseconds since start.
func (w *Window) AddTime(now, start time.Time) { w.Add(now, now.Sub(start).Seconds()*1000) }

// Read returns the recent values.
func (w *Window) Read(now time.Time) Recent {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advanceLocked(now)
	count, sum := w.older.count+w.newer.count, w.older.sum+w.newer.sum
	if count == 0 {
		return Recent{Mean: math.NaN(), Max: math.NaN()}
	}
	return Recent{sum / (sampleTime + max(now.Sub(w.newerSince), 0)).Seconds(), sum / count, max(w.older.max, w.newer.max)}
}

func (w *Window) advanceLocked(now time.Time) {
	switch age := now.Sub(w.newerSince); {
	case age >= 2*sampleTime:
		w.older, w.newer, w.newerSince = sample{}, sample{}, now
	case age >= sampleTime:
		w.older, w.newer, w.newerSince = w.newer, sample{}, w.newerSince.Add(sampleTime)
	}
}
