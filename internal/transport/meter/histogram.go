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

// Read returns the number of all durations, and quantiles of the recent ones in milliseconds. With
// regular reads, these are the last one to two minutes. The quantiles are NaN if there were none.
func (h *Histogram) Read(now time.Time, quantiles []float64) (count int64, millis []float64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var counts [buckets]int64
	for i := range counts {
		counts[i] = h.counts[i].Load()
	}
	if now.Sub(h.newerAt) >= window {
		h.older, h.newer, h.newerAt = h.newer, counts, now
	}
	var recent int64
	for i, n := range counts {
		count += n
		recent += n - h.older[i]
	}
	for _, q := range quantiles {
		value := math.NaN()
		for i, left := 0, int64(math.Ceil(q*float64(recent))); left > 0; i++ {
			left -= counts[i] - h.older[i]
			value = middle(i)
		}
		millis = append(millis, value)
	}
	return count, millis
}
