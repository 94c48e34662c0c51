package server

import "sync/atomic"

// Progress counts the clients' requests for records, from before their turn until their handler
// returns. Failure detection learns from it whether the broker still serves its clients.
type Progress struct {
	Writes, Reads RequestCounter
	Large         MemoryCounter
}

// MemoryCounter counts the requests of any kind that need a share of QueuedBytes.
type MemoryCounter struct {
	server     atomic.Pointer[Server]
	inHandlers atomic.Int64 // bytes
	ended      atomic.Uint64
}

// Count returns how many clients wait for memory, and how many handlers that held some have
// returned. The clients count only while handlers hold half of it, which can stop the largest
// requests. Otherwise they may be waiting for other clients that send or read slowly.
func (m *MemoryCounter) Count() (waiting, ended uint64) {
	if s := m.server.Load(); s != nil && m.inHandlers.Load() >= max(s.budget.half, 1) {
		waiting = uint64(s.WaitingForMemory())
	}
	return waiting, m.ended.Load()
}

// RequestCounter counts one kind of request.
type RequestCounter struct{ begun, ended atomic.Int64 }

// Count returns how many requests are under way, and how many have ended.
func (r *RequestCounter) Count() (waiting, ended uint64) {
	begun := r.begun.Load() // first, so that a pause between the two loads adds no waiting requests
	done := r.ended.Load()
	return uint64(max(begun-done, 0)), uint64(done)
}

func (c *conn) beginProgress(key int16) {
	p := c.s.cfg.Progress
	if p == nil || c.l.Controller || c.info.Node {
		return
	}
	switch key {
	case produceKey:
		c.progress = &p.Writes
	case fetchKey, shareFetchKey:
		c.progress = &p.Reads
	default:
		return
	}
	c.progress.begun.Add(1)
}

// countHeldMemory must directly precede the handler.
func (c *conn) countHeldMemory() {
	if p := c.s.cfg.Progress; p != nil && c.budgeted > 0 && c.budget == c.s.budget {
		c.inHandler = c.budgeted
		p.Large.inHandlers.Add(int64(c.inHandler))
	}
}

func (c *conn) endProgress() {
	if c.inHandler > 0 {
		large := &c.s.cfg.Progress.Large
		large.ended.Add(1)
		large.inHandlers.Add(-int64(c.inHandler))
		c.inHandler = 0
	}
	switch {
	case c.progress == nil:
	case c.info.Node: // the handler has found that it is no client
		c.progress.begun.Add(-1)
	default:
		c.progress.ended.Add(1)
	}
	c.progress = nil
}
