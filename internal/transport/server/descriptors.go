package server

// This file keeps connections within the file descriptors that were set aside for them.
//
// The obvious way is to stop accepting at the limit, as with max.connections. That is right for a
// listener that only clients use. But clients often share a listener with the brokers, and anyone
// may connect to a controller. A follower or a voter that has lost its connection would then wait
// behind them for as long as they stay. So these listeners keep accepting, and close another
// connection for each new one. Nodes send a request every few seconds at least, and one that is
// closed anyway gets in again.

import (
	"cmp"
	"errors"
	"time"
)

const (
	// defaultTurnover is the shortest time in which a listener replaces as many connections as
	// its limit. Without it, a flood would close each connection before its second request. It
	// is longer than Kafka's default heartbeat interval.
	defaultTurnover = 3 * time.Second
	// defaultSilence is how long a connection may be idle before its first request, while
	// descriptors are short. The value is a guess.
	defaultSilence = 3 * time.Second
	// overdraft is the number of connections above the limit, while those that make room for them
	// are still closing.
	overdraft = 4
	// sample is how many connections of each listener are compared to find one to close. Comparing
	// all would make a flood cost the square of its size.
	sample = 64
)

// servesNodes reports whether other nodes may connect to the listener.
func (l *listener) servesNodes() bool { return l.Protected || l.Controller }

// DescriptorsUsed returns the part of their descriptors that the broker's or the controller's
// connections use, whichever is larger.
func (s *Server) DescriptorsUsed() (part float64) {
	for _, q := range []*connectionQuota{s.quota, s.controllerQuota} {
		q.mu.Lock()
		if q.descriptors > 0 {
			part = max(part, float64(q.total)/float64(q.descriptors))
		}
		q.mu.Unlock()
	}
	return part
}

// outOfDescriptorsLocked reports whether l must not accept another connection.
func (q *connectionQuota) outOfDescriptorsLocked(l *listener) bool {
	most := q.descriptors
	if l.servesNodes() {
		most += overdraft
	}
	return q.descriptors > 0 && q.total >= most
}

// warnOfDescriptorsLocked reports whether to log that the limit is reached. That is at most once a
// minute.
func (q *connectionQuota) warnOfDescriptorsLocked(now time.Time) bool {
	if q.descriptors == 0 || q.total < q.descriptors || now.Sub(q.warned) < time.Minute {
		return false
	}
	q.warned = now
	return true
}

// makeRoom closes a connection if the one that l has just accepted exceeds a limit.
func (l *listener) makeRoom(newcomer *conn) {
	q, s := l.quota, l.s
	q.mu.Lock()
	overDescriptors := q.descriptors > 0 && q.total > q.descriptors
	overConnections := q.limits.Connections > 0 && q.total > q.limits.Connections
	warn := q.warnOfDescriptorsLocked(time.Now())
	q.mu.Unlock()
	if warn {
		s.log.Warn("connections use all their file descriptors, so new ones wait or replace idle ones; raise the limit of open files (ulimit -n)",
			"listener", l.Name, "maxConnections", q.descriptors)
	}
	if !overDescriptors && !overConnections {
		return
	}
	if c := s.leastNeeded(newcomer, overDescriptors); c != nil {
		c.kill(errMakeRoom)
	}
	if overDescriptors {
		pause(l.stop, cmp.Or(s.cfg.turnover, defaultTurnover)/time.Duration(q.descriptors))
	}
}

// closeSilent makes room on a listener for clients that is out of descriptors. It closes a
// connection that has never been served and has been idle for a while, because such connections
// could otherwise keep all clients out. The result signals when to look again, and may be nil.
func (l *listener) closeSilent() <-chan time.Time {
	l.quota.mu.Lock()
	out := l.quota.outOfDescriptorsLocked(l)
	l.quota.mu.Unlock()
	if !out || l.servesNodes() {
		return nil
	}
	patience := cmp.Or(l.s.cfg.silence, defaultSilence)
	if c := l.silentSince(stamp(time.Now().Add(-patience))); c != nil {
		c.kill(errSilent)
	}
	return time.After(patience / 4)
}

var errSilent = errors.New("closed to make room, because it was idle before its first request")

// silentSince returns a connection that has never been served and was last active before a stamp,
// or nil.
func (l *listener) silentSince(before int64) *conn {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	left := sample
	for c := range l.conns { // starts at a random place
		if c.dead.Load() == nil && !c.served.Load() && c.active.Load() < before {
			return c
		}
		left--
		if left == 0 {
			break
		}
	}
	return nil
}

// leastNeeded returns a long idle connection under the same limit, or nil. It prefers those that
// have never been served if there are many of them; a few are just new. Next it prefers those of
// unprotected listeners. It ignores the others unless all is set.
func (s *Server) leastNeeded(newcomer *conn, all bool) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	var unserved, client, shared *conn
	var seen, seenUnserved int
	older := func(a, b *conn) *conn {
		if a == nil || b.active.Load() < a.active.Load() {
			return b
		}
		return a
	}
	for _, l := range s.listeners {
		if l.quota != newcomer.l.quota || (l.Protected && !all) {
			continue
		}
		left := sample
		for c := range l.conns { // starts at a random place
			left--
			if left < 0 {
				break
			}
			if c.dead.Load() != nil || c == newcomer {
				continue
			}
			seen++
			if !c.served.Load() {
				seenUnserved++
				unserved = older(unserved, c)
			}
			if l.Protected {
				shared = older(shared, c)
			} else {
				client = older(client, c)
			}
		}
	}
	if all && seenUnserved > seen/8+1 {
		return unserved
	}
	return cmp.Or(client, shared)
}
