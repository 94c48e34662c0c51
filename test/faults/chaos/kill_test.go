//go:build integration

package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var rounds = flag.Int("rounds", 0, "how often the node is killed; 0: 25 times, Kafka 3 times")

// TestKill repeatedly kills the node under load at random moments and restarts it immediately. At
// the end it reads back the log and does so again after a clean stop.
func TestKill(t *testing.T) {
	software := peer.Software(*brokerFlag)
	// A node that waited for its old session to expire would never serve in this test.
	n, properties := 25, []string{"broker.session.timeout.ms=3600000"}
	if software == peer.Kafka {
		n, properties = 3, nil
	}
	if *rounds > 0 {
		n = *rounds
	}
	s := *seed
	if s == 0 {
		s = rand.Uint64()
	}
	t.Logf("seed %d, %d rounds", s, n)
	rng := rand.New(rand.NewPCG(s, 0))
	node := peer.Started(t, peer.Options{Software: software, Properties: properties})
	// Segments are small to make them roll frequently.
	create(t, node.Addr(), topic, partitions, "segment.bytes=1048576")
	create(t, node.Addr(), "probe", 1)

	b := newBook(topic)
	stopAll, cancelAll := context.WithCancel(t.Context())
	defer cancelAll()
	var wg sync.WaitGroup
	run := func(ctx context.Context, session int32) {
		wg.Go(func() {
			if err := b.producer(ctx, []string{node.Addr()}, session, impatient()...); err != nil {
				b.fail(err)
			}
		})
	}
	for i := range int32(steady) {
		run(stopAll, i)
	}
	var worst time.Duration
	for round := range n {
		ctx, cancel := context.WithCancel(stopAll)
		run(ctx, int32(steady+round))
		before := b.acked.Load()
		more := int64(50 + rng.IntN(2000))
		wait.Until(t, fmt.Sprint("acknowledgements in round ", round), func() bool { return b.acked.Load() >= before+more })
		pause(time.Duration(rng.IntN(5000)) * time.Microsecond)
		if rng.IntN(3) == 0 {
			cancel() // the new producer must finish while the node is down
		}
		if err := node.Kill(); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		if _, err := node.Start(); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if err := acknowledges(node.Addr()); err != nil {
			t.Fatalf("round %d: the node does not serve: %v", round, err)
		}
		took := time.Since(begin)
		if *serveIn > 0 && took > *serveIn {
			t.Errorf("round %d: the node serves %v after its start, and the limit is %v", round, took, *serveIn)
		}
		worst = max(worst, took)
		cancel()
	}
	cancelAll()
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(2 * time.Minute):
		t.Fatal("the producers do not come to an end")
	}
	t.Logf("%d records acknowledged, slowest start %v", len(b.acks), worst.Round(time.Millisecond))
	b.report(t)
	if len(b.acks) < n*50 {
		t.Fatalf("only %d records were acknowledged", len(b.acks))
	}
	b.verify(t, node.Addr())
	if err := node.Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := node.Start(); err != nil {
		t.Fatal(err)
	}
	b.verify(t, node.Addr())
}
