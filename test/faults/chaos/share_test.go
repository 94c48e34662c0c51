//go:build integration

package chaos

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// workers is a cluster with the share group of that name. It takes snapshots of the group's state
// and prunes its log all the time.
type workers struct {
	*cluster
	ctx      context.Context
	produced int
}

func newWorkers(t *testing.T, configs string) *workers {
	c := newCluster(t, "offsets.topic.replication.factor=3", "offsets.topic.num.partitions=3",
		"share.coordinator.state.topic.replication.factor=3", "share.coordinator.state.topic.num.partitions=3",
		"share.coordinator.snapshot.update.records.per.snapshot=3", "share.coordinator.state.topic.prune.interval.ms=50",
		"share.coordinator.cold.partition.snapshot.interval.ms=200", "errors.deadletterqueue.auto.create.topics.enable=true",
		"group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=100", "group.share.assignment.interval.ms=0",
		"group.share.min.session.timeout.ms=6000", "group.share.session.timeout.ms=6000")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	// A node that knows the topic also knows the group's configs, because they come first.
	for _, args := range [][]string{
		{"configs", "--alter", "--group", "workers", "--add-config", "share.auto.offset.reset=earliest," + configs},
		{"topics", "--create", "--topic", topic, "--replica-assignment", "1:2:3,2:3:1,3:1:2", "--config", "min.insync.replicas=2"},
	} {
		if out, err := peer.Tool(peer.Highwater, args[0], append(args[1:], "--bootstrap-server", c.Nodes[0].Addr())...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	c.await(3)
	c.ClientOptions = []kgo.Opt{
		kgo.UnknownTopicRetries(1000), kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}
	return &workers{cluster: c, ctx: ctx}
}

// produce writes the next n numbers, to one partition after another.
func (w *workers) produce(n int) {
	var records []*kgo.Record
	for ; len(records) < n; w.produced++ {
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(w.produced % 3), Key: []byte("k"), Value: []byte(strconv.Itoa(w.produced))})
	}
	if err := w.Client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(w.ctx, records...).FirstErr(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *workers) poll(cl *kgo.Client) []*kgo.Record {
	w.t.Helper()
	fetches := cl.PollFetches(w.ctx)
	if w.ctx.Err() != nil {
		w.t.Fatal("records are missing")
	}
	return fetches.Records()
}

// TestShareGroupKill kills each node in turn while a member holds records. Every record should be
// accepted, and no later member should get one whose acceptance was confirmed.
func TestShareGroupKill(t *testing.T) {
	t.Parallel()
	w, r := newWorkers(t, "share.delivery.count.limit=10"), rand.New(rand.NewPCG(1, 2))
	accepted, confirmed := map[string]bool{}, map[string]bool{}
	for _, victim := range w.Nodes {
		w.produce(600)
		earlier := maps.Clone(confirmed)
		var failed atomic.Bool
		member := w.Client(kgo.ShareGroup("workers"), kgo.ConsumeTopics(topic), kgo.ShareMaxRecords(20), kgo.ShareMaxRecordsStrict(),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { failed.CompareAndSwap(false, !results.Ok()) }))
		for len(accepted) < w.produced {
			records, batch := w.poll(member), map[string]bool{}
			if victim.PID() != 0 && len(accepted) > w.produced-400 {
				if err := victim.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			for _, x := range records {
				if earlier[string(x.Value)] {
					t.Fatalf("offset %d of partition %d was delivered after it had been accepted", x.Offset, x.Partition)
				}
				if x.DeliveryCount() == 1 && r.IntN(5) == 0 {
					x.Ack(kgo.AckRelease)
				} else {
					x.Ack(kgo.AckAccept)
					batch[string(x.Value)] = true
				}
			}
			maps.Copy(accepted, batch)
			if member.FlushAcks(w.ctx) == nil && !failed.Swap(false) {
				maps.Copy(confirmed, batch)
			}
		}
		if _, err := victim.Start(); err != nil {
			t.Fatal(err)
		}
		member.Close()
		w.topics = []string{topic, "__consumer_offsets", "__share_group_state"}
		w.await(3)
	}
	if len(confirmed) < w.produced/2 {
		t.Errorf("only %d of %d acknowledgements were confirmed", len(confirmed), w.produced)
	}
	admin := kadm.NewClient(w.Client())
	wait.Until(t, "the state to be pruned", func() (pruned bool) {
		starts, err := admin.ListStartOffsets(w.ctx, "__share_group_state")
		if w.ctx.Err() != nil {
			t.Fatalf("the state was never pruned: %v", err)
		}
		starts.Each(func(o kadm.ListedOffset) { pruned = pruned || o.Offset > 0 })
		return pruned
	})
}

// TestDeadLetterQueue tests both ways into a dead letter queue that doesn't exist yet.
func TestDeadLetterQueue(t *testing.T) {
	t.Parallel()
	w := newWorkers(t, "share.delivery.count.limit=2,errors.deadletterqueue.topic.name=dlq.w,errors.deadletterqueue.copy.record.enable=true")
	w.produce(3)
	member := w.Client(kgo.ShareGroup("workers"), kgo.ConsumeTopics(topic))
	for deliveries := 0; deliveries < 4; {
		for _, x := range w.poll(member) {
			x.Ack([]kgo.AckStatus{kgo.AckAccept, kgo.AckReject, kgo.AckRelease}[x.Partition])
			deliveries++
		}
		if err := member.FlushAcks(w.ctx); err != nil {
			t.Fatal(err)
		}
	}
	const format = "k [{__dlq.errors.topic " + topic + "} {__dlq.errors.partition %d} {__dlq.errors.offset 0} " +
		"{__dlq.errors.group workers} {__dlq.errors.delivery.count %[1]d} {__dlq.errors.message %s}]"
	want, got := map[string]string{
		"1": fmt.Sprintf(format, 1, "Offset rejected by client."),
		"2": fmt.Sprintf(format, 2, "Offset delivery count exceeded the threshold."),
	}, map[string]string{}
	for reader := w.Client(kgo.ConsumeTopics("dlq.w"), kgo.MetadataMaxAge(200*time.Millisecond)); len(got) < len(want); {
		for _, x := range w.poll(reader) {
			got[string(x.Value)] = fmt.Sprintf("%s %s", x.Key, x.Headers)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
