package server

// This file takes memory back from clients that stall.
//
// The obvious way is a deadline for each request. It closes slow clients that harm nobody, and a
// deadline that is long enough for them lets stalled ones stop the node for just as long. So a
// connection is only closed while others wait for its budget, by these rules:
//
//  1. A connection makes a step whenever it has received or sent 1/32 of the memory that it holds.
//     It is slow if it has waited for its client for 2 s without a step. Waits for the node, such
//     as for a disk, a processor or more memory, don't count.
//  2. Slow connections may keep a quarter of the budget. Parts of frames take at most half, so the
//     rest goes on serving others. The slow connections beyond that quarter are closed.
//  3. Those that still move keep their memory before those that have stalled, and older ones
//     before newer ones. So some finish even if all are slow.
//
// Time is counted in looks. A pause of the whole process then doesn't make its clients slow.

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// These values are guesses.
const (
	defaultLookEvery = 250 * time.Millisecond
	// slowLooks outlasts a few retransmissions of TCP.
	slowLooks = 8
	// stepsPerShare makes a request slow if it would take about a minute. That is twice the
	// clients' default request.timeout.ms.
	stepsPerShare = 32
	// stalledFactor is how many times slower than that a stalled connection is.
	stalledFactor = 8
	// lingerLooks keeps the history between short shortages, and between the attempts of a client.
	lingerLooks = 120
)

var errStalled = errors.New("it held memory for requests, and sent or received almost nothing")

// holder is what the watch of a budget may read of a connection.
type holder struct {
	of    atomic.Pointer[budget] // nil unless it holds memory and waits for its client
	bytes atomic.Int64           // that it holds
	moved atomic.Int64           // bytes received and sent, at least while it held memory
	// converted is its share of the budget for conversions, while it sends such a response.
	converted atomic.Int64
	// work has its shares for each rpc.Use, while it waits for its client.
	work    [rpc.Uses]atomic.Int64
	hasWork bool // only for the connection's goroutine
	// poll is the long poll behind which those shares wait, or nil.
	poll atomic.Pointer[rpc.Pending]
}

// begin must precede a wait for the client, and end must follow it.
func (h *holder) begin(of *budget, bytes int) {
	if bytes > 0 {
		h.bytes.Store(int64(bytes))
		h.of.Store(of)
	}
}

func (h *holder) end() {
	if h.of.Load() != nil {
		h.of.Store(nil)
	}
	if h.hasWork {
		h.setWork(&shares{})
		h.poll.Store(nil)
	}
}

func (h *holder) setWork(s *shares) {
	h.hasWork = s.any()
	for use := range s {
		h.work[use].Store(int64(s[use].bytes))
	}
}

// awaitClient begins a wait for the client. A claim counts too, because it may be granted while
// the connection can't use it.
func (c *conn) awaitClient() {
	bytes := c.budgeted
	if c.claim != nil {
		bytes += c.claim.bytes
	}
	c.holder.begin(c.budget, bytes)
	if c.shares.any() {
		c.holder.setWork(&c.shares)
	}
}

// countMoved counts bytes of plaintext. With TLS the cork counts, because it sees parts of records.
func (c *conn) countMoved(n int) {
	if c.cork == nil && (c.budgeted > 0 || c.conversion.response > 0 || c.shares.any()) {
		c.holder.moved.Add(int64(n))
	}
}

const joinGroupKey, syncGroupKey = 11, 14

// blockedByClient reports whether clients decide how long the connection is blocked: by a quota, a
// long poll or a rebalance. All other requests wait for the cluster.
func (c *conn) blockedByClient() bool {
	if blocker := cmp.Or(c.holding, c.head); blocker != nil {
		switch blocker.req.Key {
		case fetchKey, shareFetchKey, joinGroupKey, syncGroupKey:
			return true
		}
	}
	return !c.mutedUntil.IsZero()
}

// longPoll returns the wait that blocks the connection, if it may end at any time.
func (c *conn) longPoll() *rpc.Pending {
	s := cmp.Or(c.holding, c.head)
	if s == nil || s.pending == nil || s.pending.Deadline.IsZero() || (s.req.Key != fetchKey && s.req.Key != shareFetchKey) {
		return nil
	}
	return s.pending
}

// withoutPolls removes the connections that are in a long poll with a share. If the budget is
// short, it ends their polls.
func withoutPolls(all []sighting, short bool) []sighting {
	return slices.DeleteFunc(all, func(s sighting) bool {
		poll := s.c.holder.poll.Load()
		if poll != nil && short {
			poll.Expire()
		}
		return poll != nil
	})
}

// sighting is a connection that held memory and waited for its client during a look.
type sighting struct {
	c            *conn
	bytes, moved int64
}

// transferProgress is the history of a connection that was sighted in all recent looks.
type transferProgress struct {
	sighting
	looks     int   // since its first sighting
	lag       int64 // looks since its last step
	stepMoved int64 // moved at that step
}

func (p *transferProgress) step() int64 { return p.bytes / stepsPerShare }

func (p *transferProgress) slow() bool { return p.lag >= slowLooks }

func (p *transferProgress) stalled() bool {
	return (p.moved-p.stepMoved)*stalledFactor*slowLooks < p.step()*p.lag
}

// paces applies the rules to the looks at one budget.
type paces map[*conn]transferProgress

// look returns the connections to close, so that the slow ones keep at most allowed bytes.
func (ps *paces) look(sightings []sighting, allowed int64) (excess []*conn) {
	var moving, stalled []transferProgress
	next := make(paces, len(sightings))
	for _, s := range sightings {
		p, known := (*ps)[s.c]
		p.sighting, p.looks, p.lag = s, p.looks+1, p.lag+1
		if !known || p.moved-p.stepMoved >= p.step() {
			p.lag, p.stepMoved = 0, p.moved
		}
		next[s.c] = p
		switch {
		case !p.slow():
		case p.stalled():
			stalled = append(stalled, p)
		default:
			moving = append(moving, p)
		}
	}
	*ps = next
	for _, group := range [][]transferProgress{moving, stalled} {
		slices.SortStableFunc(group, func(a, b transferProgress) int { return b.looks - a.looks })
		for _, p := range group {
			if p.bytes <= allowed {
				allowed -= p.bytes
			} else {
				excess = append(excess, p.c)
			}
		}
	}
	return excess
}

// newBudget returns a budget that is watched while it is short. user names it in the log.
func (s *Server) newBudget(user string, bytes int64) *budget {
	b := newBudget(bytes)
	b.watch = func() { s.watching.Go(func() { s.watch(b, user) }) }
	return b
}

// slowShare returns the bytes that slow connections may keep.
func (b *budget) slowShare() int64 { return b.half / 2 }

// watch is a goroutine that runs while a budget is short, and for lingerLooks afterwards.
func (s *Server) watch(b *budget, user string) {
	var seen paces
	for pause(s.drained, cmp.Or(s.cfg.lookEvery, defaultLookEvery)) {
		short, watched := b.noteLook()
		if !watched {
			return
		}
		excess := seen.look(withoutPolls(s.sightings(b), short), b.slowShare())
		if !short {
			continue
		}
		if report, ok := b.takeWarning(time.Now()); ok {
			s.log.Warn("requests wait for memory; run highwater doctor", "memoryOf", user, "bytes", 2*b.half,
				"connections", report.Waiting, "oldestMs", report.OldestMs)
		}
		for _, c := range excess {
			b.countClosed(time.Now())
			c.kill(errStalled)
		}
	}
}

func (s *Server) sightings(b *budget) (all []sighting) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use := slices.Index(s.work[:], b)
	for c := range s.conns {
		switch h, converted := &c.holder, c.holder.converted.Load(); {
		case c.dead.Load() != nil:
		case h.of.Load() == b:
			all = append(all, sighting{c, h.bytes.Load(), h.moved.Load()})
		case use >= 0:
			if bytes := h.work[use].Load(); bytes > 0 {
				all = append(all, sighting{c, bytes, h.moved.Load()})
			}
		case b == s.conversions.budget && converted > 0:
			all = append(all, sighting{c, converted, h.moved.Load()})
		}
	}
	return all
}
