package server

import (
	"testing"
	"time"
	"unsafe"
)

// stepped returns what time.Now would have returned instead of t after a step of the wall clock.
// Package time can't separate the two clocks, so this copies the word with the wall time.
func stepped(t *testing.T, now time.Time, step time.Duration) time.Time {
	out, moved := now, now.Add(step)
	*(*uint64)(unsafe.Pointer(&out)) = *(*uint64)(unsafe.Pointer(&moved))
	if out.Sub(now) != 0 || out.Round(0).Sub(now) != step {
		t.Fatal("the layout of time.Time has changed")
	}
	return out
}

func TestIdlenessIgnoresClockSteps(t *testing.T) {
	for _, step := range []time.Duration{-time.Hour, time.Hour} {
		w := start(t, Config{IdleTime: 10 * time.Minute}, nil)
		w.dial().ping()
		w.mu.Lock()
		for c := range w.conns {
			now := stepped(t, time.Now(), step)
			if left := (*idleWatch)(c).due(now).Sub(now); left < 9*time.Minute || left > 10*time.Minute {
				t.Errorf("after a step of %v, the connection has %v left", step, left)
			}
		}
		w.mu.Unlock()
	}
}

// The deadline of a Pending may lack the monotonic clock, or be centuries away.
func TestOddDeadlines(t *testing.T) {
	for _, step := range []time.Duration{-time.Hour, time.Hour} {
		w := newWheel(stepped(t, time.Now(), step))
		if in := time.Duration(w.ticks(time.Now().Add(10*time.Minute).Round(0))) * time.Millisecond; in < 9*time.Minute || in > 11*time.Minute {
			t.Errorf("after a step of %v, a deadline in 10 minutes is due in %v", -step, in)
		}
		if tick := w.ticks(time.Now().AddDate(1000, 0, 0)); tick <= 0 {
			t.Errorf("a deadline in 1,000 years is due at tick %d", tick)
		}
	}
}
