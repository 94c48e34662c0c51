package sim

import (
	"math/rand/v2"
	"time"

	"github.com/highwater/highwater/internal/testkit/clocktest"
)

// clock returns what time.Now would return on the node. Steps move only the wall clock.
func (n *raftNode) clock() time.Time {
	running := n.measure(n.c.w.elapsed)
	return clocktest.At(start.Add(n.offset+n.stepped+running), running)
}

// measure returns how long d takes according to the node's clock.
func (n *raftNode) measure(d time.Duration) time.Duration { return d + d*n.drift/time.Microsecond }

// when returns the time at which the node's clock has reached t.
func (n *raftNode) when(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	running := n.measure(n.c.w.elapsed) + t.Sub(n.clock())
	if n.drift == 0 {
		return start.Add(running)
	}
	return start.Add(running*time.Microsecond/(time.Microsecond+n.drift) + 1) // rounded up
}

// stepClock sets a node's wall clock forward or back, to at most an hour from its first setting.
func (c *RaftCluster) stepClock(r *rand.Rand) {
	n := c.victim(r)
	most := []time.Duration{time.Second, time.Minute, time.Hour}[r.IntN(3)]
	to := upTo(r, 2*most) - most
	c.w.Log("node %d: the wall clock steps by %v", n.id, to-n.stepped)
	if to > n.stepped {
		c.Stats["clocks set forward"]++
	} else {
		c.Stats["clocks set back"]++
	}
	n.stepped = to
}
