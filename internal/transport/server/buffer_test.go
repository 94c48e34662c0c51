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

// A release wakes only the connections that it has room for, in the order in which they came.
// Otherwise n waiting connections would cost n² wake-ups, and one could be overtaken forever.
func TestWaitersTakeTurns(t *testing.T) {
	for _, size := range []int{1 << 20, 2 * maxPooled} {
		b, conns := newBudget(int64(size)), make([]conn, 100)
		for i := range conns {
			if got := b.try(&conns[i], size); got != (i == 0) {
				t.Fatalf("granted to connection %d: %v", i, got)
			}
		}
		for next := 1; next < len(conns); next++ {
			b.release(size)
			if next%10 == 5 { // it is closed after the release, and another one before its turn
				b.forget(&conns[next+1])
				b.forget(&conns[next])
				next += 2
			}
			for i := next; i < len(conns); i++ {
				if woken := conns[i].woken.Load(); woken != (i == next) {
					t.Fatalf("at the turn of connection %d, connection %d is woken: %v", next, i, woken)
				}
			}
			late := new(conn)
			if b.try(late, size) || !b.try(&conns[next], size) {
				t.Fatalf("connection %d was overtaken", next)
			}
			b.forget(late)
		}
		if b.release(size); b.available.Load() != int64(size) {
			t.Errorf("%d of %d bytes are left", b.available.Load(), size)
		}
	}
}

// A huge frame that has to wait must not hold up the ordinary ones behind it.
func TestWaitingHugeFrameIsPassed(t *testing.T) {
	b := newBudget(32 << 20)
	var huge, ordinary conn
	b.try(new(conn), 30<<20)
	b.try(new(conn), 2<<20)
	if b.try(&huge, 30<<20) || b.try(&ordinary, 1<<20) {
		t.Fatal("granted more than the budget")
	}
	if b.release(2 << 20); b.try(&huge, 30<<20) || !b.try(&ordinary, 1<<20) {
		t.Error("the free bytes didn't go to the ordinary frame")
	}
}
