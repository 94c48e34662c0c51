//go:build integration

package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
)

var clusterRounds = flag.Int("cluster-rounds", 0, "how often a node of three is killed; 0: 12 times")

// TestClusterKill repeatedly kills one of three nodes under load. The victim always leads
// partitions, and in a third of the rounds it is also the active controller. At the end, every
// acknowledged record should be present exactly once and in order, and all replicas should be
// identical.
func TestClusterKill(t *testing.T) {
	n := 12
	if *clusterRounds > 0 {
		n = *clusterRounds
	}
	s := *seed
	if s == 0 {
		s = rand.Uint64()
	}
	t.Logf("seed %d, %d rounds", s, n)
	rng := rand.New(rand.NewPCG(s, 0))
	c := newCluster(t, "min.insync.replicas=2")
	createReplicated(t, c.Nodes[0].Addr(), topic, partitions, 3, "segment.bytes=1048576")
	c.await(3)

	b := newBook(topic)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	for i := range int32(steady) {
		wg.Go(func() {
			if err := b.producer(ctx, c.Addrs(), i, impatient()...); err != nil {
				b.fail(err)
			}
		})
	}
	var took, caughtUp []time.Duration
	for round := range n {
		want := b.acked.Load() + int64(100+rng.IntN(1000))
		wait.Until(t, fmt.Sprint("acknowledgements in round ", round), func() bool { return b.acked.Load() >= want })
		node, led := c.leader(rng)
		if err := node.Kill(); err != nil {
			t.Fatal(err)
		}
		killed := time.Now()
		wait.Until(t, fmt.Sprintf("an acknowledgement in round %d, after node %d was killed", round, node.ID()), func() bool {
			d, ok := b.failover(killed, led)
			if ok {
				took = append(took, d)
			}
			return ok
		})
		pause(time.Duration(rng.IntN(300)) * time.Millisecond)
		if _, err := node.Start(); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		caughtUp = append(caughtUp, c.await(3))
	}
	cancel()
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(2 * time.Minute):
		t.Fatal("the producers do not come to an end")
	}
	b.report(t)
	slices.Sort(took)
	slices.Sort(caughtUp)
	t.Logf("%d records acknowledged; the next write after a kill: median %v, worst %v; back in sync: median %v, worst %v", len(b.acks),
		took[len(took)/2].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond), caughtUp[len(caughtUp)/2].Round(time.Millisecond), caughtUp[len(caughtUp)-1].Round(time.Millisecond))
	b.verify(t, c.Addrs()...)
	c.Stop()
	c.compare()
}
