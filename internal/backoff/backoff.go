// Package backoff calculates pauses that double up to a limit.
//
// It has no state, clock or random source. The caller keeps the last pause or the number of
// failures, adds any jitter, and waits. No result overflows.
package backoff

import (
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// Backoff is a series of pauses: First, twice that, and so on. Neither field may be negative.
type Backoff struct {
	First time.Duration
	// Max limits every pause, also the first. As in Kafka's configs, 0 means no pause at all.
	Max time.Duration
}

// Unlimited returns a Backoff for a caller that limits its attempts or its time instead.
func Unlimited(first time.Duration) Backoff { return Backoff{First: first, Max: duration.Forever} }

// Pause returns the pause that follows n earlier ones. It is the first if n is 0 or less.
func (b Backoff) Pause(n int) time.Duration {
	n = max(n, 0)
	if b.First > b.Max>>n {
		return b.Max
	}
	return b.First << n
}

// Next returns the pause that follows last. It is the first if last is 0.
func (b Backoff) Next(last time.Duration) time.Duration {
	return min(max(duration.Of(2, last), b.First), b.Max)
}
