package ops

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
