package server

import (
	"net"
	"testing"
)

func TestProgress(t *testing.T) {
	var p Progress
	c := &conn{l: new(listener), s: &Server{cfg: Config{Progress: &p}}}
	f := func(r *RequestCounter, wantWaiting, wantEnded uint64) {
		t.Helper()
		if waiting, ended := r.Count(); waiting != wantWaiting || ended != wantEnded {
			t.Errorf("%d waiting and %d ended, want %d and %d", waiting, ended, wantWaiting, wantEnded)
		}
	}
	c.beginProgress(produceKey)
	f(&p.Writes, 1, 0)
	c.endProgress()
	c.beginProgress(apiVersionsKey)
	c.endProgress()
	f(&p.Writes, 0, 1)

	for range 2 { // the fetches of a follower say nothing about clients
		c.beginProgress(fetchKey)
		c.info.Node = true
		c.endProgress()
	}
	f(&p.Reads, 0, 0)
}

func TestWaitersForMemory(t *testing.T) {
	var p Progress
	s := &Server{cfg: Config{Progress: &p}, budget: newBudget(100)}
	p.Large.server.Store(s)
	f := func(wantWaiting, wantEnded uint64) {
		t.Helper()
		if waiting, ended := p.Large.Count(); waiting != wantWaiting || ended != wantEnded {
			t.Errorf("%d waiting and %d ended, want %d and %d", waiting, ended, wantWaiting, wantEnded)
		}
	}
	holder := &conn{s: s, budget: s.budget, budgeted: 100}
	s.budget.try(holder, 100)
	s.budget.try(new(conn), 100)
	f(0, 0) // the holder sends slowly
	holder.countHeldMemory()
	f(1, 0)
	holder.endProgress()
	f(0, 1) // it reads slowly
}

// watchedWrites calls a function during each write.
type watchedWrites struct {
	net.Conn
	during func()
}

func (w watchedWrites) Write(b []byte) (int, error) {
	w.during()
	return len(b), nil
}

// Earlier responses may have to be sent before a handler can begin.
func TestSlowReaderIsNotWaiting(t *testing.T) {
	var p Progress
	c := &conn{l: new(listener), s: &Server{cfg: Config{Progress: &p}}}
	f := func(want uint64) {
		if waiting, ended := p.Reads.Count(); waiting != want || ended != 0 {
			t.Errorf("%d waiting and %d ended, want %d and 0", waiting, ended, want)
		}
	}
	c.nc = watchedWrites{during: func() { f(0) }}
	c.beginProgress(fetchKey)
	if err := c.write([]byte{1}, false); err != nil {
		t.Fatal(err)
	}
	f(1)
}
