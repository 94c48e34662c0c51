package backoff

import (
	"math"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

func TestSeries(t *testing.T) {
	// The last pause in want should repeat forever.
	f := func(b Backoff, want ...time.Duration) {
		t.Helper()
		var last time.Duration
		for n := range 200 {
			last = b.Next(last)
			if want := want[min(n, len(want)-1)]; last != want || b.Pause(n) != want {
				t.Fatalf("%+v after %d pauses: Next is %d, Pause is %d, want %d", b, n, last, b.Pause(n), want)
			}
		}
		if b.Pause(-1) != want[0] || b.Pause(math.MaxInt) != last {
			t.Errorf("%+v: from %d to %d", b, b.Pause(-1), b.Pause(math.MaxInt))
		}
	}
	f(Backoff{First: 100, Max: 1000}, 100, 200, 400, 800, 1000)
	f(Backoff{First: 3, Max: 12}, 3, 6, 12)
	f(Backoff{First: 3, Max: 13}, 3, 6, 12, 13)
	f(Backoff{First: 10, Max: 5}, 5)
	f(Backoff{First: 10}, 0)
	f(Backoff{Max: 10}, 0)
	f(Unlimited(1<<61), 1<<61, 1<<62, duration.Forever)
	f(Unlimited(duration.Forever), duration.Forever)
}

// A caller may have paused for another reason in between.
func TestNextAfterOtherPause(t *testing.T) {
	b := Backoff{First: 100, Max: 1000}
	for last, want := range map[time.Duration]time.Duration{-5: 100, 30: 100, 70: 140, 5000: 1000} {
		if got := b.Next(last); got != want {
			t.Errorf("%d follows %d, want %d", got, last, want)
		}
	}
}
