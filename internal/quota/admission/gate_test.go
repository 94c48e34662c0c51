package admission

import (
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// queueUp starts f with a turn of class c, and returns when it waits in the gate.
func queueUp(g *Gate, all *sync.WaitGroup, c Class, f func()) {
	before := g.Waiting()
	all.Go(func() {
		defer g.Enter(c).Leave()
		f()
	})
	for g.Waiting() == before {
		runtime.Gosched()
	}
}

func TestUrgentWorkComesFirstAndNothingStarves(t *testing.T) {
	g := NewGate(0, time.Now)
	var all sync.WaitGroup
	var order string
	for _, name := range "12" {
		queueUp(g, &all, Background, func() { order += string(name) })
	}
	for _, name := range "abcdef" {
		queueUp(g, &all, Client, func() { order += string(name) })
	}
	for range 18 {
		queueUp(g, &all, Replication, func() { order += "R" })
	}
	g.Enter(Control).Leave()
	g.SetLimit(1)
	all.Wait()
	if want := strings.Repeat("R", 16) + "abcd1RRef2"; order != want {
		t.Errorf("order %s, want %s", order, want)
	}
}

func TestLimitHoldsAndNoWaiterIsLost(t *testing.T) {
	g := NewGate(3, time.Now)
	var all sync.WaitGroup
	var inside atomic.Int32
	for i := range 20 {
		all.Go(func() {
			for range 500 {
				turn := g.Enter(Replication + Class(i%3))
				if n := inside.Add(1); n > 3 {
					t.Errorf("%d turns at a time", n)
				}
				runtime.Gosched()
				inside.Add(-1)
				turn.Leave()
			}
		})
	}
	all.Wait()
	if s := g.Stats(); s.Running != 0 || g.Waiting() != 0 {
		t.Errorf("left over: %+v", s)
	}
}

func TestGrantEndsWithItsSlice(t *testing.T) {
	var seconds atomic.Int64
	g := NewGate(0, func() time.Time { return time.Unix(seconds.Load(), 0) })
	var first, rest sync.WaitGroup
	for _, group := range []*sync.WaitGroup{&first, &first, &first, &rest, &rest} {
		queueUp(g, group, Client, func() { seconds.Add(2) })
	}
	g.Grant(5 * time.Second)
	first.Wait()
	if g.Waiting() != 2 {
		t.Errorf("%d are waiting, want 2", g.Waiting())
	}
	g.SetLimit(1)
	rest.Wait()
}

func TestStatsIncludeWaitsThatGoOn(t *testing.T) {
	var seconds atomic.Int64
	g := NewGate(0, func() time.Time { return time.Unix(seconds.Load(), 0) })
	var all sync.WaitGroup
	done := make(chan struct{})
	for _, at := range []int64{10, 12} {
		seconds.Store(at)
		queueUp(g, &all, Client, func() { <-done })
	}
	seconds.Store(15)
	g.SetLimit(1)
	seconds.Store(16)
	want := Stats{Limit: 1, Running: 1, Saturated: 6 * time.Second, SaturatedFor: 6 * time.Second, StalledFor: time.Second}
	want.Waiting[Client], want.Waits[Client] = 1, 2
	want.Waited[Client], want.Oldest[Client] = 9*time.Second, 4*time.Second
	got := g.Stats()
	want.Pressure = got.Pressure
	if got != want || int(got.Pressure*100) != 45 {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	close(done)
	all.Wait()
}

func TestDirOfAPath(t *testing.T) {
	g := NewGates([]string{"/data/inner", "/data/", "/data2"}, 2, time.Now)
	for path, want := range map[string]string{
		"/data": "/data", "/data/t-0/x": "/data", "/data2/x": "/data2", "/data/inner/x": "/data/inner", "/data3": "",
	} {
		if got := g.Dir(path).Path; got != want {
			t.Errorf("Dir(%s) is %q, want %q", path, got, want)
		}
	}
}

func BenchmarkFreeTurn(b *testing.B) {
	g := NewGate(1, time.Now)
	b.ReportAllocs()
	for b.Loop() {
		g.Enter(Client).Leave()
	}
}

func TestOverloadBeginsAndEnds(t *testing.T) {
	var seconds atomic.Int64
	g := NewGates([]string{"/d"}, 2, func() time.Time { return time.Unix(seconds.Load(), 0) })
	f := func(at int64, want ...Overload) {
		t.Helper()
		seconds.Store(at)
		if !slices.Equal(g.Overloads(), want) {
			t.Errorf("got %v, want %v", g.Overloads(), want)
		}
	}
	var all sync.WaitGroup
	reads := g.Dir("/d").Reads
	reads.SetLimit(0)
	queueUp(reads, &all, Background, func() {})
	f(1)
	f(30, Overload{DiskReads, "/d", 1, 30_000, 0})
	reads.SetLimit(1)
	all.Wait()
	f(31, Overload{DiskReads, "/d", 0, 0, 0})
	f(40)
	g.Dir("/d").SetBusy(true)
	f(41, Overload{DiskWrites, "/d", 0, 0, 0})
	g.Dir("/d").SetBusy(false)
	f(42)
}

func TestCount(t *testing.T) {
	g := NewGate(3, time.Now)
	g.Enter(Client)
	g.Enter(Client)
	g.Enter(Client).Leave()
	if running, ended := g.Count(); running != 2 || ended != 1 {
		t.Errorf("%d running and %d ended", running, ended)
	}
}
