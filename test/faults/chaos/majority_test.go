//go:build integration

package chaos

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

// TestMajorityLost kills two of three nodes. The remaining node should quickly reject writes. When
// one of the others returns, the cluster should work again.
func TestMajorityLost(t *testing.T) {
	t.Parallel()
	const (
		produceLimit = 5 * time.Second // a producer's request times out after 30 s
		createLimit  = 10 * time.Second
		resumeLimit  = 6 * time.Second // the session timeout is 9 s
	)
	rng := random(t)
	c := newCluster(t, "min.insync.replicas=2")
	createReplicated(t, c.Nodes[0].Addr(), "probe", partitions, 3)
	l := c.load([]kind{fast}, "segment.bytes=4194304")
	var refused, unavailable, resumed []time.Duration
	for range 3 {
		left := rng.IntN(3)
		for i, n := range c.Nodes {
			if i != left {
				if err := n.Kill(); err != nil {
					t.Fatal(err)
				}
			}
		}
		pause(time.Duration(rng.IntN(200)) * time.Millisecond)
		var mu sync.Mutex
		var wg sync.WaitGroup
		try := func(what string, limit time.Duration, took *[]time.Duration, do func() error) {
			wg.Go(func() {
				begin := time.Now()
				err := do()
				d := time.Since(begin)
				mu.Lock()
				defer mu.Unlock()
				*took = append(*took, d)
				var known *kerr.Error
				if !errors.As(err, &known) {
					t.Errorf("%s with one node of three: %v after %v", what, err, d)
				}
				checkGoal(t, "the refusal to "+what, d, limit)
			})
		}
		addr := c.Nodes[left].Addr()
		for p := range int32(partitions) {
			try("produce", produceLimit, &refused, func() error {
				q := kmsg.NewPtrProduceRequest()
				q.Acks, q.TimeoutMillis = -1, 30_000
				q.Topics = []kmsg.ProduceRequestTopic{{Topic: "probe", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p, Records: probe}}}}
				a, err := call(addr, q, 9)
				if err != nil {
					return err
				}
				return kerr.ErrorForCode(a.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
			})
		}
		try("create a topic", createLimit, &unavailable, func() error {
			a, err := call(addr, peer.CreateTopics(peer.NewTopic("none", 1, 1)), 4)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
		})
		wg.Wait()
		begin := time.Now()
		if _, err := c.Nodes[(left+1)%3].Start(); err != nil {
			t.Fatal(err)
		}
		l.progress("after the second node came back")
		resumed = append(resumed, time.Since(begin))
		if _, err := c.Nodes[(left+2)%3].Start(); err != nil {
			t.Fatal(err)
		}
		c.await(3)
	}
	t.Logf("an error for a producer: %s; for a new topic: %s; written to every partition after the start of a second node: %s", spread(refused), spread(unavailable), spread(resumed))
	checkGoal(t, "the slowest recovery", slices.Max(resumed), resumeLimit)
	l.finish()
}

// TestAllKilled kills all nodes at the same time. Acknowledged records survive in the page cache,
// which outlives a process.
func TestAllKilled(t *testing.T) {
	t.Parallel()
	const limit = 5 * time.Second // 1 s is usual on a quiet machine
	c := newCluster(t, "min.insync.replicas=2")
	l := c.load([]kind{fast}, "segment.bytes=4194304")
	var resumed []time.Duration
	for range 5 {
		pause(300 * time.Millisecond)
		c.Kill()
		begin := time.Now()
		c.Start()
		l.progress("after all were killed")
		resumed = append(resumed, time.Since(begin))
		c.await(3)
	}
	t.Logf("written to every partition after the start of all: %s", spread(resumed))
	checkGoal(t, "the slowest recovery", slices.Max(resumed), limit)
	l.finish()
}
