package server

import "sync/atomic"

// Progress counts the clients' requests for records, from before their turn until their handler
// returns. Failure detection learns from it whether the broker still serves its clients.
type Progress struct{ Writes, Reads RequestCounter }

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

func (c *conn) endProgress() {
	switch {
	case c.progress == nil:
	case c.info.Node: // the handler has found that it is no client
		c.progress.begun.Add(-1)
	default:
		c.progress.ended.Add(1)
	}
	c.progress = nil
}
