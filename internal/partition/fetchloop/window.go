package fetchloop

import "time"

// window sizes the fetches of one partition. A fixed size limits it to that much in each round
// trip. So it may ask for as much as it has lately copied in windowTime. That grows only while the
// round trip is the limit. A throttle, a narrow link or many other partitions keep it small.
type window struct {
	bytes  int64
	filled time.Time // when the last records arrived
}

const (
	// windowTime is longer than a round trip between continents.
	windowTime = 300 * time.Millisecond
	// windowGrowth limits the window to a multiple of the last response. It is a guess.
	windowGrowth = 4
)

// received records a response with n bytes of records.
func (w *window) received(now time.Time, n int) {
	if !w.filled.IsZero() {
		took := max(now.Sub(w.filled), windowTime/windowGrowth)
		w.bytes = int64(n) * int64(windowTime) / int64(took)
	}
	w.filled = now
}

// size returns the limit for the partition in a request. The limit of the whole response still
// bounds the memory.
func (w *window) size(o *Options) int32 {
	if !o.GrowWindows {
		return o.PartitionBytes
	}
	return max(o.PartitionBytes, int32(min(w.bytes, int64(o.MaxBytes))))
}
