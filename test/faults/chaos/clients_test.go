//go:build integration

package chaos

import (
	"flag"
	"testing"
	"time"
)

var clientRounds = flag.Int("client-rounds", 0, "how often a node is killed under the load of three clients; 0: 8 times")

// TestClients kills nodes while the Java client, librdkafka and franz-go write and read
// concurrently with their usual settings.
func TestClients(t *testing.T) {
	rounds := sized(8, 3)
	if *clientRounds > 0 {
		rounds = *clientRounds
	}
	rng := random(t)
	c := newCluster(t, "min.insync.replicas=2")
	l := c.load(usual, "segment.bytes=4194304")
	var took, caughtUp []time.Duration
	for round := range rounds {
		pause(time.Duration(rng.IntN(500)) * time.Millisecond)
		node := c.Nodes[rng.IntN(3)]
		if err := node.Kill(); err != nil {
			t.Fatal(err)
		}
		took = append(took, l.progress("after a kill"))
		pause(time.Duration(rng.IntN(300)) * time.Millisecond)
		if _, err := node.Start(); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		caughtUp = append(caughtUp, c.await(3))
	}
	t.Logf("%d kills; until every client wrote to every partition again: %s; back in sync: %s", rounds, spread(took), spread(caughtUp))
	l.finish()
}
