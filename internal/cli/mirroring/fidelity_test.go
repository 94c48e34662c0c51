package mirroring

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/testkit/must"
)

// begin leaves a transaction with two records open in the topic t.
func (s *side) begin(id string) (end func(kgo.TransactionEndTry)) {
	s.T.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(s.Addr), kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute), kgo.DefaultProduceTopic("t"))
	must.Succeed(s.T, err)
	s.T.Cleanup(c.Close)
	must.Succeed(s.T, c.BeginTransaction())
	must.Succeed(s.T, c.ProduceSync(s.T.Context(), kgo.StringRecord(id+"1"), kgo.StringRecord(id+"2")).FirstErr())
	return func(how kgo.TransactionEndTry) { must.Succeed(s.T, c.EndTransaction(s.T.Context(), how)) }
}

func TestOpenTransactionHoldsTheCopyUp(t *testing.T) {
	b := newBed(t)
	b.copied()
	end := b.a.begin("billing")
	b.a.produce("t", 3, 1)
	b.await(b.command("status"), "A->B t-0 5 ", `t-0 waits at offset 10 for an open transaction of the transactional id "billing"`)
	b.await(b.metrics, `topic="t",partition="0"} 5`)
	b.awaitEnd("A.t", 10)

	b.a.commit("t", 14) // a group that reads uncommitted records is ahead of the copy
	b.expect("switch --from A --to B --group g --yes", "exit 0")
	if got := b.b.committed("A.t"); got != 10 {
		t.Errorf("the group continues at offset %d of the copy", got)
	}

	end(kgo.TryAbort)
	b.await(b.command("status"), "A->B 1 0 0s")
	b.awaitEnd("A.t", 13)
}

// An earlier file has copied the start of a transaction that is still open.
func TestPositionInAnOpenTransaction(t *testing.T) {
	b := newBed(t, "A.consumer.isolation.level=read_uncommitted")
	stop := b.copied()
	end := b.a.begin("billing")
	b.awaitEnd("A.t", 12)
	stop()
	b.removeLine("A.consumer.isolation.level=read_uncommitted")
	b.a.produce("t", 3, 1)
	b.start()
	b.await(b.command("status"), "A->B t-0 3 ", "waits at offset 10")
	end(kgo.TryCommit)
	b.await(b.command("status"), "A->B 1 0 0s")
	b.awaitEnd("A.t", 15)
}

func TestCopyLosesOnlyTheSourcesOverrides(t *testing.T) {
	b := newBedOf(t, []string{"log.retention.ms=604800000", "log.retention.bytes=1000000000"}, nil, "sync.topic.configs.interval.seconds=1")
	b.a.Create("t", "retention.ms=3600000")
	stop := b.start()
	b.b.Await("retention.ms=3600000", admin.RunConfigs, "--describe", "--topic", "A.t")
	stop()
	b.b.Expect("Completed", admin.RunConfigs, "--alter", "--topic", "A.t", "--add-config", "retention.bytes=-1")
	b.a.Expect("Completed", admin.RunConfigs, "--alter", "--topic", "t", "--delete-config", "retention.ms")
	b.start()
	b.await(func() string {
		described, _ := b.b.admin.DescribeTopicConfigs(t.Context(), "A.t") // the caller asks again
		text := ""
		for _, topic := range described {
			for _, c := range topic.Configs {
				text += fmt.Sprintf(" %s:%s", c.Key, c.Source)
			}
		}
		return text
	}, " retention.ms:DEFAULT_CONFIG", " retention.bytes:DYNAMIC_TOPIC_CONFIG")
}

func TestCopyTakesEveryTimestampOfTheSource(t *testing.T) {
	b := newBed(t)
	b.a.Create("t", "retention.ms=-1", "message.timestamp.after.max.ms=9223372036854775807")
	const microseconds = 1_800_000_000_000_000
	for _, ms := range []int64{1000, microseconds} {
		must.Succeed(t, b.a.client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: time.UnixMilli(ms)}).FirstErr())
	}
	b.a.Expect("Completed", admin.RunConfigs, "--alter", "--topic", "t", "--add-config", "message.timestamp.before.max.ms=1000,message.timestamp.after.max.ms=1000")
	b.a.Settle()
	b.start()
	b.awaitEnd("A.t", 2)
	newest, err := b.b.admin.ListMaxTimestampOffsets(t.Context(), "A.t")
	if got, _ := newest.Lookup("A.t", 0); err != nil || got.Timestamp != microseconds {
		t.Errorf("the copy has the timestamp %d: %v", got.Timestamp, err)
	}
}

func TestCopyIgnoresTheTargetsDefaultForTimestamps(t *testing.T) {
	b := newBedOf(t, nil, []string{"log.message.timestamp.after.max.ms=1000", "log.message.timestamp.before.max.ms=1000"})
	b.a.Create("t", "retention.ms=-1")
	for _, at := range []time.Time{time.UnixMilli(1000), time.Now().Add(30 * time.Minute)} {
		must.Succeed(t, b.a.client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: at}).FirstErr())
	}
	b.start()
	b.awaitEnd("A.t", 2)
}
