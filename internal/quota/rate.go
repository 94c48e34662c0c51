package quota

import (
	"math"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// Window is the time over which a rate is measured.
type Window struct {
	Samples int           // quota.window.num
	Sample  time.Duration // quota.window.size.seconds
}

func (w Window) seconds() float64 { return float64(w.Samples) * w.Sample.Seconds() }

// Burst returns how much can be added to an unused Rate at once without a pause.
func (w Window) Burst(limit float64) float64 { return limit * (w.seconds() - w.Sample.Seconds()) }

// Rate measures usage over a Window. The zero value is ready to use.
type Rate struct {
	origin time.Time // the samples' times are relative to it, which keeps them small
	// samples is a ring. It has one sample more than the window, because the oldest one may lie
	// partly inside.
	samples []sample
	newest  int
}

type sample struct {
	first, last time.Duration
	sum         float64
}

// Add records usage. A negative amount takes back what was just added.
func (r *Rate) Add(now time.Time, w Window, amount float64) {
	if r.samples == nil {
		r.origin, r.samples = now, make([]sample, 1, min(w.Samples, 100)+1)
	}
	at := now.Sub(r.origin)
	if at-r.samples[r.newest].first >= w.Sample {
		r.newest++
		if r.newest > w.Samples {
			r.newest = 0
		} else if r.newest == len(r.samples) {
			r.samples = append(r.samples, sample{})
		}
		r.samples[r.newest] = sample{first: at}
	}
	s := &r.samples[r.newest]
	s.last = at
	s.sum += amount
}

// Pause returns how long usage must stop for the average to fall to limit.
func (r *Rate) Pause(now time.Time, w Window, limit float64) time.Duration {
	sum, seconds := r.measure(now, w)
	return pause(sum/limit - seconds)
}

// PerSecond returns the average usage.
func (r *Rate) PerSecond(now time.Time, w Window) float64 {
	sum, seconds := r.measure(now, w)
	return sum / max(seconds, 0.001)
}

// measure drops the samples that have left the window. It returns the remaining usage and its time.
func (r *Rate) measure(now time.Time, w Window) (sum, seconds float64) {
	at := now.Sub(r.origin)
	sum, oldest, length := 0.0, at, w.seconds()*float64(time.Second)
	for i := range r.samples {
		s := &r.samples[i]
		if float64(at-s.last) >= length {
			*s = sample{first: at, last: at}
		}
		sum += s.sum
		oldest = min(oldest, s.first)
	}
	// A short history is padded with empty samples. Otherwise a client's first request would have
	// an infinite rate.
	covered := at - oldest
	padding := max(0, w.Samples-1-int(covered/w.Sample))
	return sum, covered.Seconds() + float64(padding)*w.Sample.Seconds()
}

// pause converts seconds to a throttle time that a response can carry.
func pause(seconds float64) time.Duration {
	if !(seconds > 0) {
		return 0
	}
	return duration.Millis(int32(min(math.Round(seconds*1000), math.MaxInt32)))
}
