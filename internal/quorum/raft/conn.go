package raft

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// conn tracks the requests to one node. Like Kafka, it allows one request at a time.
type conn struct {
	node Node
	corr uint64 // 0 if nothing is under way
	msg  kmsg.Request
	// until is the time at which the pending request times out or, if corr is 0, at which the
	// backoff ends.
	until time.Time
	sent  time.Time // of the pending request
}

func (r *Raft) conn(n Node) *conn {
	for i := range r.conns {
		if r.conns[i].node == n {
			return &r.conns[i]
		}
	}
	r.conns = append(r.conns, conn{node: n})
	return &r.conns[len(r.conns)-1]
}

// send sends a request unless another request to that node is pending or the node is backing off.
// It reports whether the request was sent.
func (r *Raft) send(now time.Time, n Node, make func() kmsg.Request) bool {
	c := r.conn(n)
	if now.Before(c.until) {
		r.at(c.until)
		return false
	}
	r.corr++
	c.corr, c.msg, c.sent, c.until = r.corr, make(), now, now.Add(r.cfg.RequestTimeout)
	r.ready.Send = append(r.ready.Send, Send{Corr: c.corr, To: n, Msg: c.msg, Timeout: r.cfg.RequestTimeout})
	r.at(c.until)
	return true
}

// connBackingOff reports whether it is too early to send n another request, because its last
// response was an error.
func (r *Raft) connBackingOff(now time.Time, n Node) bool {
	c := r.conn(n)
	if c.corr == 0 && now.Before(c.until) {
		r.at(c.until)
		return true
	}
	return false
}

// answered returns the request that a response belongs to and marks its connection as free. ok is
// false if the response is no longer expected.
func (r *Raft) answered(corr uint64) (n Node, msg kmsg.Request, ok bool) {
	for i := range r.conns {
		if c := &r.conns[i]; c.corr == corr && corr != 0 {
			n, msg = c.node, c.msg
			c.corr, c.msg, c.until = 0, nil, time.Time{}
			return n, msg, true
		}
	}
	return Node{}, nil, false
}

func (r *Raft) backOff(now time.Time, n Node) {
	c := r.conn(n)
	if c.corr == 0 {
		c.until = now.Add(r.cfg.RetryBackoff)
	}
}

// resetConns forgets all pending requests. After a change of role or epoch, their responses are
// useless and are dropped when they arrive.
func (r *Raft) resetConns() {
	r.conns = r.conns[:0]
}
