package server

// This file manages a connection's window, which holds the bytes that it has received.
//
// A window follows the bytes that have arrived, not the size that a frame announces. It only grows
// when it is full, and by a fixed factor. Growing copies the bytes, so a connection that has
// completed a large frame may have twice that size at once.

import "encoding/binary"

// growth is the factor by which a full window grows. A frame is then copied a third of a time.
const growth = 4

// reserve makes room in the window for more of its first frame. It returns false if the budget is
// exhausted, in which case the connection has to wait.
func (c *conn) reserve() bool {
	c.useNodeBudget()
	if c.win == nil {
		return true // readInto allocates a window
	}
	have, need := c.w-c.r, window
	if have >= 4 {
		need = 4 + int(binary.BigEndian.Uint32(c.win.b[c.r:])) // handleFrames has already checked the size
		if need > window {
			need += ahead
		}
	}
	if c.raw == nil && have < 4 {
		need = 4
	}
	if need <= len(c.win.b)-c.r && c.w < len(c.win.b) {
		return true
	}
	if need > len(c.win.b) {
		if need <= max(window, 2*c.lastSize) {
			return c.widen(need, need)
		}
		if have == len(c.win.b) {
			return c.widen(min(need, growth*have), need)
		}
	}
	if c.r > 0 {
		copy(c.win.b, c.win.b[c.r:c.w])
		c.r, c.w = 0, have
	}
	return true
}

// widen replaces the window with one that has room for size of the need bytes of a frame. It
// returns false if the budget is exhausted.
func (c *conn) widen(size, need int) bool {
	if !c.charge(shareOf(size), shareOf(need)) {
		return false
	}
	wider := getBuffer(size)
	have := copy(wider.b, c.win.b[c.r:c.w])
	c.win.put()
	c.win, c.r, c.w = wider, 0, have
	return true
}

// shareOf returns how much of the budget a window for n bytes takes.
func shareOf(n int) int {
	switch _, size := classOf(n); {
	case size <= window:
		return 0
	case size <= maxPooled:
		return size
	}
	return n
}

// charge takes a part of a frame's share from the budget, or else the whole share.
//
// Connections that each hold a part could wait for each other forever. So parts only come from the
// first three eighths of the budget, and a connection keeps nothing but a part while it waits. The
// rest goes to whole shares, whose frames can be completed.
func (c *conn) charge(part, whole int) bool {
	if whole <= c.budgeted {
		return true
	}
	if !c.partial {
		c.releaseShare()
	}
	share, partial := part, c.claim == nil && part < whole && c.budget.tryPart(part)
	if !partial {
		share = whole
		if !c.budget.try(c, whole) {
			return false
		}
	}
	c.budget.release(c.budgeted) // the earlier part, which never comes from the reserve
	c.budgeted, c.partial = share, partial
	return true
}

func (c *conn) releaseShare() {
	c.budget.releaseTo(c.fromReserve, c.budgeted)
	c.budgeted, c.partial, c.fromReserve = 0, false, false
}

// readInto returns the memory for the next read. If there is no window, it gets one from the pool.
// A read ends shortly after the end of a large frame, so there is little data to move to the front
// later, and the front stays in the CPU cache.
func (c *conn) readInto() []byte {
	if c.win == nil {
		c.win, c.r, c.w = getBuffer(c.chargeFirstWindow()), 0, 0
	}
	end := len(c.win.b)
	switch {
	case c.w-c.r >= 4:
		if size := 4 + int(binary.BigEndian.Uint32(c.win.b[c.r:])); size > window {
			end = min(end, c.r+size+ahead)
		}
	case c.lastSize > window && c.cork != nil && c.budgeted == 0:
		// The size alone decides the window. TLS keeps the rest of its record, which saves a copy.
		end = min(end, c.r+4)
	case c.lastSize > window && end > window:
		end = min(end, c.r+c.lastSize+ahead)
	}
	return c.win.b[c.w:max(end, c.w+1)]
}

// chargeFirstWindow returns the size of a new window.
//
// A rawSocket returns its window before it waits. If it recently received a large frame, it gets
// room for another one, so that frames up to 256 KB are parsed in place. Other connections keep
// their window while they are idle, so it must not come from the budget.
func (c *conn) chargeFirstWindow() int {
	if c.raw == nil {
		return wrapped
	}
	if c.lastSize > 0 && c.lastSize+ahead <= inPlace {
		if _, large := classOf(c.lastSize + ahead); !c.budget.limited || c.budget.take(large) {
			c.budgeted = large
			return large
		}
	}
	return window
}

// narrow returns a large window to the budget if a small one can hold its bytes. It precedes waits
// that may be long. No handler may be using the window.
func (c *conn) narrow() {
	if c.budgeted == 0 || c.w-c.r >= window {
		return
	}
	if c.r == c.w {
		c.dropWindow()
		return
	}
	small := getBuffer(window)
	have := copy(small.b, c.win.b[c.r:c.w])
	c.dropWindow()
	c.win, c.w = small, have
}

// nothingToRead returns an empty window to the pool before the connection waits, so an idle
// connection needs no memory for it.
func (c *conn) nothingToRead() {
	if c.r == c.w {
		c.dropWindow()
	}
}

func (c *conn) dropWindow() {
	if c.win == nil {
		return
	}
	c.win.put()
	c.win, c.r, c.w = nil, 0, 0
	c.releaseShare()
	c.useNodeBudget()
}
