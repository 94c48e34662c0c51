package quota

import (
	"math"
	"testing"
	"time"
)

var window = Window{Samples: 11, Sample: time.Second}

func at(ms int64) time.Time { return time.UnixMilli(1_700_000_000_000 + ms) }

func TestRate(t *testing.T) {
	var r Rate
	f := func(ms int64, amount float64, want int64) {
		t.Helper()
		r.Add(at(ms), window, amount)
		if got := r.Pause(at(ms), window, 1000).Milliseconds(); got != want {
			t.Errorf("at %d ms: pause of %d ms, want %d", ms, got, want)
		}
	}
	f(0, window.Burst(1000), 0)
	f(0, 2000, 2000)
	f(300, 0, 1700)
	f(1000, 0, 2000) // a real sample has replaced one of the padding
	f(1000, 500, 2500)
	f(1000, -500, 2000)
	f(11_299, 0, 701)
	f(11_300, 0, 0) // the first sample has left the window
	f(60_000, 13_000, 3000)
	f(60_000, 1e300, math.MaxInt32)
}

// A client that sends as fast as its pauses allow gets its quota in the long run.
func TestRateInTheLongRun(t *testing.T) {
	var r Rate
	sum := 0.0
	for now := at(0); now.Before(at(1000_000)); sum += 100 {
		r.Add(now, window, 100)
		now = now.Add(time.Millisecond + r.Pause(now, window, 10_000))
	}
	if rate := sum / 1000; rate < 9500 || rate > 10_500 {
		t.Errorf("rate %v", rate)
	}
}
