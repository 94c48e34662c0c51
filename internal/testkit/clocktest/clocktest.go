package clocktest

import (
	"time"
	"unsafe"
)

// layout is how package time stores a Time. Nothing else can create a monotonic reading of choice.
// TestAt fails if the layout changes.
type layout struct {
	// wall has a flag for the monotonic reading, 33 bits of seconds since 1885, and 30 bits of
	// nanoseconds.
	wall      uint64
	monotonic int64
	_         *time.Location
}

var year1885 = time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix()

// At returns the time at which the wall clock shows wall and the monotonic clock shows monotonic.
func At(wall time.Time, monotonic time.Duration) time.Time {
	t := wall
	l := (*layout)(unsafe.Pointer(&t))
	l.wall, l.monotonic = 1<<63|uint64(wall.Unix()-year1885)<<30|uint64(wall.Nanosecond()), int64(monotonic)
	return t
}

// Step returns what a clock shows at the time now if its wall clock is set forward by d. now must
// come from At.
func Step(now time.Time, d time.Duration) time.Time {
	return At(now.Add(d), now.Sub(At(now, 0)))
}
