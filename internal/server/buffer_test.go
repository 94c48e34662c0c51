package server

import "testing"

// Clients that stall in the middle of huge frames must not keep ordinary requests waiting.
func TestHugeFramesLeaveRoom(t *testing.T) {
	b := newBudget(256 << 20)
	f := func(megabytes int, want bool) {
		t.Helper()
		c := new(conn)
		if got := b.try(c, megabytes<<20); got != want {
			t.Errorf("granted %d MB: %v, want %v", megabytes, got, want)
		}
		b.forget(c)
	}
	f(100, true)
	f(100, true)
	f(100, false)
	f(1, true)
	b.release(100 << 20)
	f(100, true)
}
