package observe

import (
	"testing"
	"time"
)

func TestIdleForgetsOldLoad(t *testing.T) {
	var i Idle
	f := func(uptime, used time.Duration, want float64) {
		t.Helper()
		if got := i.share(cpuSample{uptime * time.Second, used * time.Second}, 2); got != want {
			t.Errorf("after %d s: %v, want %v", uptime, got, want)
		}
	}
	f(10, 21, 0)
	f(60, 30, 0.75)
	f(120, 30, 1)
	f(160, 130, 0.5)
}

func TestIdleTimeNeverDecreases(t *testing.T) {
	var i Idle
	f := func(uptime, used, want time.Duration) {
		t.Helper()
		if got := i.total(cpuSample{uptime, used}, 2); got != want {
			t.Errorf("after %d: %d, want %d", uptime, got, want)
		}
	}
	f(10, 4, 8)
	f(20, 40, 8)
	f(15, 10, 8) // a slower scrape
	f(30, 50, 13)
}
