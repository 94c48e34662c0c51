package server

// This file limits the memory of decoded requests and of answers (rpc.Request.Reserve). The rules
// keep the waits finite:
//
//  1. A connection handles no further request while it has a share. So a share belongs to its
//     newest request, and a connection never waits for itself.
//  2. The finished response replaces the shares with one of its own size, until it is sent.
//  3. A share counts as at most half of its budget. Such a request works alone among the large
//     ones, and the small ones go on beside it.
//  4. stalls.go closes the connections whose clients keep shares from others. A long poll is
//     answered early instead.
//  5. Other brokers take no shares.
//  6. A request that waits for the node gives the share for its answer back after a while. It may
//     wait for a stalled disk, or for a broker whose own shares wait for this one. Rule 2 still
//     applies to its response.

import (
	"cmp"
	"time"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// share is what a connection has taken from a budget.
type share struct {
	bytes       int
	fromReserve bool
	granted     time.Time
}

// shares has a connection's share for each rpc.Use.
type shares [rpc.Uses]share

func (s *shares) any() bool { return s[rpc.Decoded].bytes|s[rpc.Answer].bytes != 0 }

// reserver implements rpc.Budgets.
type reserver conn

func (r *reserver) Reserve(use rpc.Use, bytes int) (time.Time, error) {
	c := (*conn)(r)
	b := c.s.work[use]
	if !b.limited || c.info.Node || c.shares[use].bytes > 0 {
		return c.now, nil
	}
	// A request that waits here doesn't hang.
	if p := c.progress; p != nil {
		p.begun.Add(-1)
		defer p.begun.Add(1)
	}
	if n := int64(c.inHandler); n > 0 {
		c.s.cfg.Progress.Large.inHandlers.Add(-n)
		defer c.s.cfg.Progress.Large.inHandlers.Add(n)
	}
	class := c.turns.class
	got, err := c.awaitShare(b, b.capped(bytes))
	c.shares[use] = got
	c.takeTurn(class)
	return c.now, err
}

// capped applies rule 3.
func (b *budget) capped(bytes int) int { return max(min(bytes, int(b.half)), 1) }

// awaitShare waits for n bytes of another budget than that of the window. The connection keeps its
// window meanwhile. That can't deadlock, because no connection reads while it has a share.
func (c *conn) awaitShare(b *budget, n int) (share, error) {
	c.budget.forget(c) // a connection has only one claim
	windowFromReserve := c.fromReserve
	defer func() { c.fromReserve = windowFromReserve }()
	waited := false
	for c.fromReserve = false; !b.try(c, n); waited = true {
		if dead := c.dead.Load(); dead != nil {
			b.forget(c)
			return share{}, *dead
		}
		c.endTurn()
		c.park()
	}
	if waited {
		c.wake() // park may have used up a wake-up that had another reason
	}
	return share{n, c.fromReserve, c.now}, nil
}

// answerLooks is the time of rule 6. It is a guess: longer than a coordinator needs for an answer,
// and shorter than a broker waits for another one's part of a lag.
const answerLooks = 4

// lendAnswer applies rule 6 before a wait for the node. The request keeps one byte, so rules 1 and
// 2 still hold.
func (c *conn) lendAnswer() {
	s, b := c.shares[rpc.Answer], c.s.work[rpc.Answer]
	if unbuilt := c.tail != nil && c.tail.pending != nil; s.bytes <= 1 || !unbuilt {
		return
	}
	if due := s.granted.Add(answerLooks * cmp.Or(c.s.cfg.lookEvery, defaultLookEvery)); time.Now().Before(due) {
		c.s.wheel.add(&c.lending, due, (*alarm)(c))
		return
	}
	b.overdraw(1)
	b.releaseTo(s.fromReserve, s.bytes)
	c.shares[rpc.Answer] = share{bytes: 1}
}

// holdResponse applies rule 2. The new share may overdraw its budget.
func (c *conn) holdResponse(resp *rpc.Response) {
	use := rpc.Answer
	if c.shares[use].bytes == 0 {
		use = rpc.Decoded
	}
	b := c.s.work[use]
	n := b.capped(resp.InMemory())
	b.overdraw(n)
	c.releaseShares()
	c.shares[use] = share{bytes: n}
}

func (c *conn) releaseShares() {
	for use, s := range c.shares {
		c.s.work[use].releaseTo(s.fromReserve, s.bytes)
		c.holder.moved.Add(int64(s.bytes)) // a step, however few bytes its client has moved
	}
	c.shares = shares{}
}

// WorkWaits returns how many connections wait for the memory of a use now, and their totals.
func (s *Server) WorkWaits(use rpc.Use) (waiting int, totals MemoryWaits) { return s.work[use].waits() }
