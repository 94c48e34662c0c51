//go:build integration

package chaos

import (
	"flag"
	"testing"
	"time"
)

var pauseRounds = flag.Int("pauses", 0, "how often a node stands still for 5 to 20 s; 0: 10 times for 0.5 to 3 s, with short sessions")

// TestPauses pauses a node and resumes it once others have taken over. In half of the rounds, it is
// the active controller. With min.insync.replicas=1, only the leader epoch prevents the paused node
// from acknowledging records on its own.
func TestPauses(t *testing.T) {
	t.Parallel()
	rounds, properties := 10, append([]string{"min.insync.replicas=1"}, shortSessions...)
	shortest, longest := 500*time.Millisecond, 3*time.Second
	if *pauseRounds > 0 {
		rounds, properties = *pauseRounds, properties[:1]
		shortest, longest = 5*time.Second, 20*time.Second
	}
	rng := random(t)
	c := newCluster(t, properties...)
	l := c.load([]kind{fast}, "segment.bytes=4194304")
	var resumed, caughtUp []time.Duration
	fenced := fencings(t, c.Nodes[0])
	for round := range rounds {
		node := c.Nodes[rng.IntN(3)]
		if round%2 == 0 {
			if a := c.activeController(); a != nil {
				node = a
			}
		}
		active := node == c.activeController()
		length := shortest + time.Duration(rng.Int64N(int64(longest-shortest)))
		c.Freeze(node)
		pause(length)
		c.Thaw(node)
		resumed = append(resumed, l.progress("after a pause"))
		caughtUp = append(caughtUp, c.await(3))
		before := fenced
		fenced = fencings(t, c.Nodes[0])
		t.Logf("node %d, active controller %v, stood still for %v: %d fencings", node.ID(), active, length.Round(time.Millisecond), fenced-before)
		if fenced-before > 1 {
			t.Errorf("more brokers were fenced than the one that stood still")
		}
	}
	t.Logf("%d pauses of %v to %v; written to every partition after the end: %s; back in sync: %s; %d fencings", rounds, shortest, longest, spread(resumed),
		spread(caughtUp), fenced)
	l.finish()
}
