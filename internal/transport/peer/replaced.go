package peer

// Most requests are meant for the node that has a role, such as a partition's leader. If that node
// falls silent, the cluster gives the role to another one long before the request times out. The
// call then fails with ErrReplaced, so that its caller can ask the successor. The rules:
//
//  1. A call that has not been sent fails as soon as its node is replaced.
//  2. The calls that have been sent fail together, once all are replaced and repeatable. Otherwise
//     one could be repeated at a node that still has the role, and overtake its first attempt.
//  3. The connection is reset before they fail. After an ordinary close, TCP would go on sending
//     them for minutes, and might deliver them when the node has its role back.

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrReplaced indicates that a call was given up because its node has lost the Role.
var ErrReplaced = errors.New("the node was replaced before it responded")

// Role is the reason why a request goes to a node. With the zero value, a call is never given up.
type Role struct {
	// Replaced reports whether the node has lost the role. It must not block or use the Client.
	Replaced func() bool
	// Repeatable means that the successor may get the request even if this node has executed it.
	Repeatable bool
}

// reviewInterval is short compared with a failover. A healthy node that hands over its role usually
// responds sooner, and keeps its connection.
const reviewInterval = 50 * time.Millisecond

func (k *call) hasRole() bool  { return k.role.Replaced != nil }
func (k *call) replaced() bool { return k.hasRole() && k.role.Replaced() }

// mustWait reports whether a call that has been sent needs its response.
func (k *call) mustWait() bool { return !k.role.Repeatable || !k.replaced() }

// review fails the calls whose node was replaced, for as long as there are calls with a role. It
// has its own goroutine, because run blocks while it writes to a node that doesn't read.
func (l *link) review() {
	ticker := time.NewTicker(reviewInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-l.c.ctx.Done():
			return
		}
		replaced, sentOn, more := l.takeReplaced()
		if sentOn != nil {
			sentOn.reset()
		}
		for _, k := range replaced {
			k.done(nil, fmt.Errorf("%s: %w", l.to, ErrReplaced))
		}
		if !more {
			return
		}
	}
}

// takeReplaced removes the calls of rules 1 and 2. sentOn is nil if none of them has been sent.
func (l *link) takeReplaced() (replaced []*call, sentOn *connection, more bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.inFlight) > 0 && !slices.ContainsFunc(l.inFlight, (*call).mustWait) {
		replaced, l.inFlight = l.inFlight, nil
		sentOn = replaced[0].conn
		sentOn.abandoned = true
	}
	var kept []*call
	for _, k := range l.queued {
		if k.replaced() {
			replaced = append(replaced, k)
		} else {
			kept = append(kept, k)
		}
	}
	l.queued = kept
	l.reviewing = slices.ContainsFunc(l.queued, (*call).hasRole) || slices.ContainsFunc(l.inFlight, (*call).hasRole)
	return replaced, sentOn, l.reviewing
}

// reset closes the connection, and discards the bytes that it has not delivered.
func (c *connection) reset() {
	if tcp, ok := c.socket.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed
	}
	c.close()
}
