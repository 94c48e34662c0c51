package meter

import (
	"math"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Each power of two has eight buckets, so a bucket's middle is within 6.25 % of its values.
	// They cover 2³² µs, which is more than an hour.
	buckets = 30 * 8
	// window is the minimum time that quantiles cover. It is Prometheus' default scrape interval.
	window = time.Minute
)

// Histogram counts durations. The zero value is ready to use.
type Histogram struct {
	counts [buckets]atomic.Int64

	mu sync.Mutex // only for readers; guards the fields below
	// older and newer are earlier copies of counts. Quantiles cover the time since older. They are
	// not reset by each read, so that several readers see the same values.
	older, newer [buckets]int64
	newerAt      time.Time
}

// Add counts a duration n times.
func (h *Histogram) Add(d time.Duration, n int64) {
	micros := uint64(min(max(d.Microseconds(), 0), math.MaxUint32))
	shift := max(bits.Len64(micros)-4, 0)
	h.counts[shift*8+int(micros>>shift)].Add(n)
}

// middle returns the middle of a bucket in milliseconds.
func middle(bucket int) float64 {
	shift := max(bucket/8-1, 0)
	return float64(int64(bucket-shift*8)<<shift+int64(1)<<shift/2) / 1000
}

// Snapshot holds the recent durations of a Histogram. Its methods return milliseconds, or NaN if
// there were none.
type Snapshot struct {
	Count  int64 // of all durations, not only the recent ones
	recent int64
	counts [buckets]int64
}

// Read returns the recent durations. With regular reads, these are the last one to two minutes.
func (h *Histogram) Read(now time.Time) *Snapshot {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := new(Snapshot)
	for i := range s.counts {
		s.counts[i] = h.counts[i].Load()
		s.Count += s.counts[i]
	}
	if now.Sub(h.newerAt) >= window {
		h.older, h.newer, h.newerAt = h.newer, s.counts, now
	}
	for i := range s.counts {
		s.counts[i] -= h.older[i]
		s.recent += s.counts[i]
	}
	return s
}

// Quantile returns a quantile. 0 is the minimum, and 1 the maximum.
func (s *Snapshot) Quantile(q float64) float64 {
	left := max(int64(math.Ceil(q*float64(s.recent))), 1)
	for i, n := range s.counts {
		left -= n
		if left <= 0 {
			return middle(i)
		}
	}
	return math.NaN()
}

// Moments returns the mean and the standard deviation.
func (s *Snapshot) Moments() (mean, deviation float64) {
	var sum, squares float64
	for i, n := range s.counts {
		sum += float64(n) * middle(i)
		squares += float64(n) * middle(i) * middle(i)
	}
	mean = sum / float64(s.recent)
	return mean, math.Sqrt(max(squares/float64(s.recent)-mean*mean, 0))
}

// Sizes counts sizes of up to 4 GB. The zero value is ready to use.
type Sizes struct {
	micros Histogram // a microsecond stands for a byte
}

// Add counts a size.
func (s *Sizes) Add(bytes int) { s.micros.Add(time.Duration(bytes)*time.Microsecond, 1) }

// Read is like Histogram.Read. The methods of the result return thousands of bytes.
func (s *Sizes) Read(now time.Time) *Snapshot { return s.micros.Read(now) }
