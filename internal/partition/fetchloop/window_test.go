package fetchloop

import (
	"testing"
	"time"
)

func TestWindow(t *testing.T) {
	const mb = 1 << 20
	o := &Options{PartitionBytes: mb, MaxBytes: 10 * mb, GrowWindows: true}
	var w window
	now := time.Now()
	// f lets a partition that lags fetch a few times over a link, or under a throttle.
	f := func(roundTrip time.Duration, bytesPerSecond int, want int32) {
		t.Helper()
		for range 5 {
			n := w.size(o)
			now = now.Add(max(roundTrip, time.Duration(n)*time.Second/time.Duration(bytesPerSecond)))
			w.received(now, int(n))
		}
		if got := w.size(o); got != want {
			t.Errorf("%v and %d bytes/s: %d, want %d", roundTrip, bytesPerSecond, got, want)
		}
	}
	f(60*time.Millisecond, 125*mb, 10*mb)
	f(60*time.Millisecond, 10*mb, 3*mb)
	f(0, mb/10, mb)
	f(0, 1000*mb, 10*mb)
	w.received(now, 1000)
	if w.size(o) != mb {
		t.Errorf("a partition that has caught up asks for %d", w.size(o))
	}
	o.GrowWindows = false
	f(60*time.Millisecond, 125*mb, mb)
}
