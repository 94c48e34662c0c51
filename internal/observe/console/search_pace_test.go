package console

import (
	"testing"
	"time"
)

func TestSearchesShareOnePace(t *testing.T) {
	var p searchPace
	f := func(began, now, bytes, want int64) {
		t.Helper()
		if got := p.charge(time.UnixMilli(began), time.UnixMilli(now), bytes).Milliseconds(); max(got, 0) != want {
			t.Errorf("pauses for %d ms, want %d", got, want)
		}
	}
	f(0, 10, 0, 30)
	f(0, 10, 0, 70)             // a second search at the same time
	f(1000, 1001, 5e6, 99)      // idle time earns nothing
	f(2000, 60_000, 0, 0)       // a broker has hung
	f(60_000, 60_010, 1000, 30) // others don't pay for that
}
