package server

import (
	"encoding/binary"
	"testing"
)

// receiver is a connection whose bytes come from the test.
type receiver struct {
	*conn
	widened int // how often the window was replaced
}

func newReceiver(b *budget) *receiver {
	return &receiver{conn: &conn{budget: b, raw: new(rawSocket)}}
}

// receive delivers the bytes of a frame from offset from to offset to, like fill. It returns the
// offset at which the budget stopped it.
func (c *receiver) receive(size, from, to int) int {
	for from < to {
		before := c.win
		if !c.reserve() {
			return from
		}
		if c.win != before {
			c.widened++
		}
		into := c.readInto()
		if from == 0 {
			binary.BigEndian.PutUint32(into, uint32(size-4))
		}
		n := min(len(into), to-from)
		c.w, from = c.w+n, from+n
	}
	if to < size {
		c.reserve() // before it waits for the rest
	}
	return from
}

func TestMemoryFollowsBytes(t *testing.T) {
	const total = 256 << 20
	for _, size := range []int{100_000, 1 << 20, 8 << 20, 100 << 20} {
		for _, sent := range []int{4, 1000, window, 90_000} {
			c := newReceiver(newBudget(total))
			c.receive(size, 0, sent)
			most := max(window, 2*growth*sent)
			if taken := total - int(c.budget.left()); len(c.win.b) > most || taken > most {
				t.Errorf("%d of %d bytes take a window of %d bytes, and %d of the budget", sent, size, len(c.win.b), taken)
			}
			c.dropWindow()
			if left := c.budget.left(); left != total {
				t.Errorf("%d of %d bytes: %d bytes of the budget are left afterwards", sent, size, left)
			}
		}
	}
}

// A producer's large requests are not copied, except for its first one.
func TestWindowOfProducer(t *testing.T) {
	c := newReceiver(newBudget(256 << 20))
	c.lastSize = 900_000
	c.receive(1<<20, 0, 1<<20)
	if c.widened != 1 {
		t.Errorf("the window was replaced %d times", c.widened)
	}
}

// Frames that have partly arrived must not wait for each other forever, nor exceed the budget.
func TestPartialFramesFinish(t *testing.T) {
	const size, total = 1 << 20, 2 << 20
	b, at := newBudget(total), map[*receiver]int{}
	for range 40 {
		c := newReceiver(b)
		at[c] = c.receive(size, 0, 100_000)
	}
	for len(at) > 0 {
		waiting, memory := len(at), 0
		for c := range at {
			at[c] = c.receive(size, at[c], size)
			memory += len(c.win.b) - window
		}
		for c := range at {
			if at[c] == size {
				c.dropWindow()
				delete(at, c)
			}
		}
		if len(at) == waiting || memory > total+2*size {
			t.Fatalf("%d of %d frames finished, with %d bytes of memory", waiting-len(at), waiting, memory)
		}
	}
}
