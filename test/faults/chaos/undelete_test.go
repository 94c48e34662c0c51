//go:build integration

package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var undeleted = flag.Int("undeleted", 3, "how many topics TestUndelete deletes and restores")

// TestUndelete deletes and restores topics under running clients, ten at a time. In between, the
// active controller is stopped or killed. Broker 4 is down throughout, and returns with its old
// logs. With -mixtures, the last release and Kafka then serve the result.
func TestUndelete(t *testing.T) {
	t.Parallel()
	u := newUndeletion(t)
	stop := u.runClients()
	u.Kill(u.Nodes[3])
	round := 0
	for names := range slices.Chunk(u.topics, 10) {
		u.progress()
		committed, aborted, alive := u.begin("committed", names[0]), u.begin("aborted", names[0]), u.begin("alive", names[0])
		u.delete(names...)
		committed(kgo.TryCommit)
		aborted(kgo.TryAbort)
		u.awaitTool("undelete --list", 0, names...)
		leader := u.members[u.state().LeaderID-1]
		round++
		if round%2 == 0 {
			u.Kill(leader)
		} else {
			u.Stop(leader)
		}
		u.state()
		u.Start(leader)
		for _, name := range names {
			u.awaitTool("undelete --dry-run --topic "+name, 0, "retention.ms=-1")
			u.expectTool("undelete --yes --topic "+name, 0, "Restored "+name)
		}
		alive(kgo.TryCommit)
	}
	u.progress()
	stop()
	u.verify()
	u.Start(u.Nodes[3])
	u.await(3)
	u.delete("stays-deleted")
	if *mixtures {
		released, err := peer.Released(peer.LastRelease)
		u.must(err)
		u.serveWith(peer.Highwater, released)
		u.serveWith(peer.Kafka, "")
	}
	u.compareReplicas()
	t.Logf("%d topics, %d records", len(u.topics), len(u.written))
}

type recordAt struct {
	topic     string
	partition int32
	offset    int64
}

type undeletion struct {
	*mixture
	admin *kadm.Client

	mu      sync.Mutex
	written map[recordAt]string
	read    map[recordAt]int // how often, by the running consumer
	latest  map[string]recordAt
}

func newUndeletion(t *testing.T) *undeletion {
	// With the brokers' retention, records would vanish if a topic came back without its configs.
	l := layout{members: append(ourMembers(3, both), ourMembers(1, broker)...), properties: []string{
		"min.insync.replicas=2", "log.retention.ms=1", "log.retention.check.interval.ms=500", "log.segment.delete.delay.ms=1",
		"offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2", "group.initial.rebalance.delay.ms=0", "broker.heartbeat.interval.ms=300",
	}}
	u := &undeletion{mixture: l.start(t), written: map[recordAt]string{}, read: map[recordAt]int{}, latest: map[string]recordAt{}}
	u.admin = kadm.NewClient(u.client())
	u.awaitTool("configs --alter --entity-type brokers --entity-default --add-config highwater.deleted.topics.retention.ms=3600000", 0)
	for i := range *undeleted {
		u.topics = append(u.topics, fmt.Sprintf("orders%02d", i))
	}
	for _, name := range append([]string{"stays-deleted"}, u.topics...) {
		createReplicated(t, u.Nodes[0].Addr(), name, 2, 3, "retention.ms=-1")
	}
	u.await(3)
	return u
}

func (u *undeletion) client(more ...kgo.Opt) *kgo.Client {
	return u.Client(append(more, kgo.SeedBrokers(u.Addrs()[:2]...), kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }), kgo.RequestRetries(300),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

func (u *undeletion) acknowledged(r *kgo.Record, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	at := recordAt{r.Topic, r.Partition, r.Offset}
	if _, twice := u.written[at]; (err != nil || twice) && u.t.Context().Err() == nil {
		u.t.Errorf("write %v: error %v, offset used before: %t", at, err, twice)
	}
	u.written[at] = string(r.Value)
}

// runClients starts a producer and a consumer, and commits offset 1 for their group and for an
// idle one. So nobody may ever read offset 0.
func (u *undeletion) runClients() (stop func()) {
	producer := u.client()
	var first kadm.Offsets
	for _, name := range u.topics {
		for p := range int32(2) {
			producer.Produce(u.t.Context(), &kgo.Record{Topic: name, Partition: p, Value: []byte("first")}, u.acknowledged)
			first.AddOffset(name, p, 1, -1)
		}
	}
	u.must(producer.Flush(u.t.Context()))
	for _, group := range []string{"idle", "running"} {
		wait.For(u.t, "a commit", func() error { return u.admin.CommitAllOffsets(u.t.Context(), group, first) })
	}
	consumer := u.client(kgo.ConsumerGroup("running"), kgo.ConsumeTopics(u.topics...), kgo.HeartbeatInterval(200*time.Millisecond), kgo.AutoCommitInterval(200*time.Millisecond))
	writing, stopWriting := context.WithCancel(u.t.Context())
	reading, stopReading := context.WithCancel(u.t.Context())
	var writer, reader sync.WaitGroup
	writer.Go(func() {
		for i := 0; writing.Err() == nil; i++ {
			producer.Produce(u.t.Context(), &kgo.Record{Topic: u.topics[i/2%len(u.topics)], Partition: int32(i % 2), Value: fmt.Append(nil, i)}, u.acknowledged)
			pause(4 * time.Millisecond)
		}
	})
	reader.Go(func() {
		for reading.Err() == nil {
			consumer.PollFetches(reading).EachRecord(func(r *kgo.Record) {
				u.mu.Lock()
				defer u.mu.Unlock()
				u.latest[r.Topic] = recordAt{r.Topic, r.Partition, r.Offset}
				u.read[u.latest[r.Topic]]++
			})
		}
	})
	u.progress()
	return func() {
		stopWriting()
		writer.Wait()
		wait.Equal(u.t, 0, producer.BufferedProduceRecords)
		wait.For(u.t, "the consumer to catch up", u.checkConsumer)
		stopReading()
		reader.Wait()
		consumer.Close()
	}
}

func (u *undeletion) checkConsumer() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	for at := range u.written {
		if (u.read[at] > 0) != (at.offset > 0) {
			return fmt.Errorf("it has read %v %d times", at, u.read[at])
		}
	}
	for at := range u.read {
		if u.written[at] == "" {
			return fmt.Errorf("it has read %v, which was not committed", at)
		}
	}
	return nil
}

// progress waits until the consumer has read another record of each topic.
func (u *undeletion) progress() {
	u.t.Helper()
	latest := func() map[string]recordAt {
		u.mu.Lock()
		defer u.mu.Unlock()
		return maps.Clone(u.latest)
	}
	before := latest()
	for _, name := range u.topics {
		wait.Until(u.t, "a record of "+name, func() bool { return latest()[name] != before[name] })
	}
}

// begin opens a transaction with one record.
func (u *undeletion) begin(id, name string) (end func(kgo.TransactionEndTry)) {
	c, r := u.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute)), &kgo.Record{Topic: name, Value: []byte(id)}
	u.must(c.BeginTransaction())
	u.must(c.ProduceSync(u.t.Context(), r).FirstErr())
	return func(how kgo.TransactionEndTry) {
		u.must(c.EndTransaction(u.t.Context(), how))
		if how == kgo.TryCommit {
			u.acknowledged(r, nil)
		}
		c.Close()
	}
}

func (u *undeletion) delete(names ...string) {
	for _, name := range names {
		wait.For(u.t, "the deletion of "+name, func() error {
			if _, err := u.admin.DeleteTopic(u.t.Context(), name); !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return err
			}
			return nil
		})
	}
}

// verify reads all records, and the offsets of the idle group.
func (u *undeletion) verify() {
	u.t.Helper()
	c := u.client(kgo.ConsumeTopics(u.topics...))
	defer c.Close()
	ctx, cancel := context.WithTimeout(u.t.Context(), wait.Patience)
	defer cancel()
	got := map[recordAt]string{}
	for len(got) < len(u.written) && ctx.Err() == nil {
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got[recordAt{r.Topic, r.Partition, r.Offset}] = string(r.Value) })
	}
	if !maps.Equal(got, u.written) {
		u.t.Fatalf("%d records were read, and differ from the %d that were written", len(got), len(u.written))
	}
	offsets, err := kadm.NewClient(c).FetchOffsets(ctx, "idle")
	u.must(err)
	if all := offsets.Sorted(); len(all) != 2*len(u.topics) || slices.ContainsFunc(all, func(o kadm.OffsetResponse) bool { return o.At != 1 }) {
		u.t.Fatalf("the idle group has the offsets %v", all)
	}
}

// serveWith runs other software on nodes 1 and 2. They have a majority, and every partition.
func (u *undeletion) serveWith(software peer.Software, binary string) {
	port := func(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }
	for i, n := range u.Nodes[:2] {
		e := peer.Existing{Software: software, ID: n.ID(), Home: n.Home(), Broker: port(n.Addr()), Controller: port(n.Controller())}
		if binary != "" {
			e.Command = []string{binary, "server-start", n.Config()}
		}
		u.Stop(n)
		u.Nodes[i] = peer.Open(u.t, e)
		u.Start(u.Nodes[i])
		u.await(3)
	}
	u.Stop(u.Nodes[2:]...)
	u.verify()
	u.Start(u.Nodes[2:]...)
	u.await(3)
}

func (u *undeletion) compareReplicas() {
	var m *kmsg.MetadataResponse
	wait.For(u.t, "metadata", func() (err error) { m, err = u.describe(); return err })
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			wait.Until(u.t, fmt.Sprintf("equal replicas of %s-%d", *t.Topic, p.Partition), func() bool {
				logs := map[string]bool{}
				for _, id := range p.Replicas {
					b, err := os.ReadFile(fmt.Sprintf("%s/%s-%d/%020d.log", u.Nodes[id-1].Data(), *t.Topic, p.Partition, 0))
					u.must(err)
					logs[string(b)] = true
				}
				return len(logs) == 1
			})
		}
	}
}
