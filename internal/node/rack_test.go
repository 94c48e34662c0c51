package node_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchedFrom is a client hook that records which broker the last Fetch request was sent to.
type fetchedFrom struct{ broker atomic.Int32 }

func (f *fetchedFrom) OnBrokerWrite(b kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.Fetch.Int16() {
		f.broker.Store(b.NodeID)
	}
}

// TestConsumerReadsInItsRack verifies that a consumer fetches from the follower in its rack, and
// receives new records there while it is waiting.
func TestConsumerReadsInItsRack(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	cs := formatCluster(t, 3, "broker.rack=rack{id}", "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector", "replica.fetch.wait.max.ms=50")
	nodes := startAll(t, cs)
	defer func() {
		var wg sync.WaitGroup
		for _, n := range nodes {
			wg.Go(func() { stop(t, n) })
		}
		wg.Wait()
	}()
	cl := client(t, nodes[0], kgo.MetadataMinAge(10*time.Millisecond))
	defer cl.Close()
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, nodes...)
	topics, err := kadm.NewClient(cl).ListTopics(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	id := topics["t"].Partitions[0].Leader%3 + 1 // one of the followers

	var from fetchedFrom
	reader := client(t, nodes[0], kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.Rack(fmt.Sprint("rack", id)),
		kgo.WithHooks(&from), kgo.FetchMaxWait(10*time.Second), kgo.MetadataMinAge(10*time.Millisecond))
	defer reader.Close()
	next := 0
	pass := func() {
		t.Helper()
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: fmt.Append(nil, next)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		f := reader.PollFetches(ctx)
		if r := f.Records(); f.Err() != nil || len(r) != 1 || r[0].Offset != int64(next) {
			t.Fatalf("record %d: %v, %v", next, r, f.Err())
		}
		next++
	}
	for from.broker.Load() != id {
		pass()
	}
	for range 5 {
		pass()
	}
	if got := from.broker.Load(); got != id {
		t.Errorf("the consumer reads from broker %d, want %d", got, id)
	}
}
