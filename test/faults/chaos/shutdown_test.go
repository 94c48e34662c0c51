//go:build integration

package chaos

import (
	"context"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

var (
	retryBackoff   = flag.Duration("backoff", time.Millisecond, "the producer's retry backoff in TestControlledShutdown")
	shutdownRounds = flag.Int("shutdowns", 1, "how often all nodes with many leaders are stopped in turn")
)

// TestControlledShutdown stops a node that leads 1,000 partitions, or 100 with -short. It prints
// how long that takes, and how long producers wait. Its session lasts an hour, so nothing can wait
// for that to expire.
func TestControlledShutdown(t *testing.T) {
	c := newCluster(t, "min.insync.replicas=2", "broker.session.timeout.ms=3600000")
	a, err := call(c.Nodes[0].Addr(), peer.CreateTopics(peer.NewTopic("many", sized[int32](3000, 300), 3)), 4)
	if err != nil {
		t.Fatal(err)
	}
	if code := a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != 0 {
		t.Fatalf("create topic: code %d", code)
	}
	c.topics = []string{"many"}
	c.await(3)
	// The client sleeps once after each refusal, even if that names the new leader.
	l := c.load([]kind{{"fast", func(ctx context.Context, b *book, addrs []string) error {
		return b.producer(ctx, addrs, 0, append(impatient(), kgo.RetryBackoffFn(func(int) time.Duration { return *retryBackoff }))...)
	}}})
	pause(time.Second)
	b := l.books[0]
	slowest := func() time.Duration {
		b.mu.Lock()
		defer b.mu.Unlock()
		d := b.slowest
		b.slowest = 0
		return d
	}
	slowest()
	var stopped, paused, usual []time.Duration
	for range *shutdownRounds {
		for _, n := range c.Nodes {
			pause(time.Second)
			usual = append(usual, slowest())
			begin := time.Now()
			if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
			stopped = append(stopped, time.Since(begin))
			l.progress("after a stop")
			paused = append(paused, slowest())
			if _, err := n.Start(); err != nil {
				t.Fatal(err)
			}
			c.await(3)
			slowest()
		}
	}
	t.Logf("a stop: %s; slowest acknowledgement meanwhile: %s; in a second before: %s", spread(stopped), spread(paused), spread(usual))
	checkGoal(t, "the slowest stop", slices.Max(stopped), 8*time.Second)
	l.finish()
}
