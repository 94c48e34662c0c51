package quota

import "time"

// Bucket is a token bucket that holds a Window's worth of tokens and may go into debt (KIP-599).
// The zero value is full.
type Bucket struct {
	tokens float64
	filled time.Time
}

// Tokens returns what the last Take has left. A debt is negative.
func (b *Bucket) Tokens() float64 { return b.tokens }

// Take removes n tokens, and returns the time until the bucket is out of debt.
func (b *Bucket) Take(now time.Time, w Window, limit, n float64) time.Duration {
	if now.After(b.filled) {
		b.tokens += limit * now.Sub(b.filled).Seconds()
		b.filled = now
	}
	b.tokens = min(b.tokens, limit*w.seconds()) - n
	return pause(-b.tokens / limit)
}
