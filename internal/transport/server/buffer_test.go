package server

import (
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
)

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
		b.release(size)
		if b.left() != int64(size) {
			t.Errorf("%d of %d bytes are left", b.left(), size)
		}
	}
}

// A huge frame that has to wait must not hold up the ordinary ones behind it.
func TestWaitingHugeFrameIsPassed(t *testing.T) {
	b := newBudget(32 << 20) // 4 MB of it are the reserve
	var huge, ordinary conn
	b.try(new(conn), 26<<20)
	b.try(new(conn), 2<<20)
	if b.try(&huge, 30<<20) || b.try(&ordinary, 1<<20) {
		t.Fatal("granted more than the budget")
	}
	b.release(2 << 20)
	if b.try(&huge, 30<<20) || !b.try(&ordinary, 1<<20) {
		t.Error("the free bytes didn't go to the ordinary frame")
	}
}

// Small claims pass large ones only within the reserve, so they can't keep them waiting.
func TestReserve(t *testing.T) {
	const total, large = 8 * maxSmallClaim, 7 * maxSmallClaim
	b := newBudget(total)
	f := func(c *conn, n int, want bool) {
		t.Helper()
		c.budget = b
		if c.charge(n, n) != want {
			t.Fatalf("granted %d bytes: %v", n, !want)
		}
	}
	var slow, next, first, second, third conn
	f(&slow, large, true)
	f(&next, large, false)
	f(&first, maxSmallClaim/2, true)
	f(&second, maxSmallClaim, false) // it would overdraw the reserve
	f(&third, maxSmallClaim/2, false)
	b.forget(&second)
	f(&third, maxSmallClaim/2, true)

	f(&second, maxSmallClaim, false)
	slow.releaseShare()
	f(&second, maxSmallClaim, false)
	f(&next, large, true)

	first.releaseShare()
	third.releaseShare()
	if !second.woken.Load() {
		t.Error("the reserve is free, and its next claim wasn't woken")
	}
	b.forget(&second) // it is closed before it uses its turn
	next.releaseShare()
	if b.available.Load() != large || b.left() != total {
		t.Errorf("%d bytes are left, and %d with the reserve", b.available.Load(), b.left())
	}
}

// Slow clients with large requests have taken all they can get, and more of them wait. A client
// with smaller requests must pass them, and they must still finish.
func TestSmallRequestsPassSlowClients(t *testing.T) {
	const slowClients = 12
	large := sized(zeroKey, 1_000_000)
	eachProtocol(t, Config{QueuedBytes: 4 << 20, lookEvery: time.Hour}, stallHandlers, func(t *testing.T, w secured) {
		var slow []*client
		var senders sync.WaitGroup
		finish := make(chan struct{})
		for range slowClients {
			c := w.connect()
			slow = append(slow, c)
			senders.Go(func() {
				_, _ = c.Write(large[:len(large)-1]) // after an error, the response is missing
				select {
				case <-finish:
					_, _ = c.Write(large[len(large)-1:])
				case <-t.Context().Done():
				}
			})
		}
		wait.Until(t, "slow clients wait", func() bool { return w.WaitingForMemory() >= slowClients-4 })
		quick := w.connect()
		for range 10 { // together more than the reserve
			for _, size := range []int{20_000, 250_000} {
				quick.send(sized(zeroKey, size))
				quick.expect(1, "")
			}
		}
		close(finish)
		for _, c := range slow {
			c.expect(1, "")
		}
		senders.Wait()
		w.awaitUsed(0)
	})
}
