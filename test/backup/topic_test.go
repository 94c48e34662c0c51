//go:build integration

package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// content returns all that a restored topic must keep of its records.
func (s *site) content(topic string) (lines []string) {
	for _, r := range s.Committed(topic) {
		lines = append(lines, fmt.Sprintf("%d %d %#v %#v %#v\n", r.Partition, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers))
	}
	return lines
}

func (s *site) expectContent(topic string, want []string) {
	s.t.Helper()
	if got := s.content(topic); !slices.Equal(got, want) || len(want) == 0 {
		s.t.Fatalf("%s has\n%s\nwant\n%s", topic, got, want)
	}
}

// writeVariety writes to three partitions, and leaves a transaction open.
func (s *site) writeVariety(topic string) {
	ctx := s.Patient()
	must.Succeed(s.t, s.Client(kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(time.Second)).ProduceSync(ctx,
		kgo.StringRecord("first"),
		&kgo.Record{Key: []byte("null value"), Timestamp: time.UnixMilli(1000)},
		&kgo.Record{Key: []byte{}, Value: []byte{}, Timestamp: time.Now().Add(50 * time.Minute)},
		&kgo.Record{Partition: 2, Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}, {Key: "h"}}},
	).FirstErr())
	c := s.Client(kgo.DefaultProduceTopic(topic), kgo.TransactionalID(topic), kgo.TransactionTimeout(10*time.Minute))
	for _, fate := range []string{"committed", "aborted", "committed", "open"} {
		must.Succeed(s.t, c.BeginTransaction())
		must.Succeed(s.t, c.ProduceSync(ctx, &kgo.Record{Value: []byte(fate)}, &kgo.Record{Partition: 1, Value: []byte(fate)}).FirstErr())
		if fate != "open" {
			must.Succeed(s.t, c.EndTransaction(ctx, fate == "committed"))
		}
	}
}

func TestTopic(t *testing.T) {
	eachSoftware(t, func(t *testing.T, o peer.Options) {
		s, store := startSite(t, 1, o), newStore(t)
		s.create("orders", 4, "retention.ms=86400000")
		s.create("stamped", 1, "message.timestamp.type=LogAppendTime", "cleanup.policy=compact,delete", "min.compaction.lag.ms=60000")
		s.writeVariety("orders")
		s.Produce("stamped", 0, "a", "b")
		s.Run("configs --alter --topic orders --add-config message.timestamp.before.max.ms=1,message.timestamp.after.max.ms=1", 0)
		s.Run("delete-records --offset-json-file "+file(t, `{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":1}]}`), 0)
		s.Settle()
		configsOf := func(topic string) string {
			s.Settle()
			_, list, _ := strings.Cut(s.Run("configs --describe --topic "+topic, 0), "\n")
			return list
		}
		orders, configs := s.content("orders"), configsOf("orders")
		s.Run("backup run --once --strict"+store, 0)

		// A restore holds its records without a limit, which this rule forbids to others.
		s.Run("configs --alter --entity-type brokers --entity-default --add-config highwater.topic.rules.max.retention.ms=86400000", 0)
		restore := "backup restore --yes" + store + " --topic "
		s.Run(restore+"orders", 1, "has a topic orders", "keep it")
		s.Run(restore+"__transaction_state --as state", 1, "internal topic")
		s.Run(restore+"odrers", 1, "no other point")
		s.Run(restore+"stamped --as copy --replication-factor 2", 2, "INVALID_REPLICATION_FACTOR")
		s.Run(restore+"stamped --as copy --dry-run", 0, "2 committed records")
		follow(t, s.Run(restore+"stamped --as copy", 0))
		s.expectContent("copy", s.content("stamped"))
		s.Run(restore+"stamped --as copy", 1, "Applications may have written")

		s.Run("topics --delete --topic orders", 0)
		s.Settle()
		s.Run("backup run --once"+store, 0)
		point := " --point " + pointsOf(t, store)[0]
		s.Run(restore+"orders", 1, point)
		out := s.Run(restore+"orders"+point, 0, "4 partitions", "Restored 7 records")
		s.expectContent("orders", orders)
		s.Await("configs --describe --topic orders", 0, " retention.ms=-1", " message.timestamp.before.max.ms=1 ")
		follow(t, out)
		if got, want := configsOf("orders")+configsOf("copy"), configs+configsOf("stamped"); got != want {
			t.Errorf("the configs are\n%s\nwant\n%s", got, want)
		}
		restoredFrom(t, store+point).expectContent("orders", orders)
	})
}

// TestTopicWithTrouble interrupts a restore, kills a leader during the next, and damages a pack.
func TestTopicWithTrouble(t *testing.T) {
	t.Parallel()
	s, dir := startSite(t, 3, peer.Options{}), t.TempDir()
	store := " --store file://" + dir
	s.create("a-b", 3, "max.message.bytes=2000")
	s.Run("producer-perf-test --topic a-b --num-records 3000 --record-size 100 --throughput -1 --command-property batch.size=1000", 0)
	s.Run("backup run --once"+store, 0)
	restore := "backup restore --yes --topic a-b" + store
	begin := func(rate string) *process {
		p := launch(t, s.Command(restore+" --as a.b --throttle "+rate))
		wait.Until(t, "the first records", func() bool { return slices.Max(s.StableOffsets("a.b")) > 0 })
		return p
	}
	follow(t, begin("1").end(os.Interrupt))
	s.Settle()

	p := begin("150kB")
	s.Kill(s.Nodes[0])
	<-p.done
	if !p.cmd.ProcessState.Success() {
		t.Fatal(p.cmd.ProcessState)
	}
	s.Start(s.Nodes[0])
	s.expect("a.b", s.Values("a-b")...)

	packs, err := filepath.Glob(dir + "/packs/*/*/*")
	must.Succeed(t, err)
	b, err := os.ReadFile(packs[0])
	must.Succeed(t, err)
	b[len(b)/2]++
	must.Succeed(t, os.WriteFile(packs[0], b, 0o600))
	s.Run(restore+" --as damaged", 2, filepath.Base(packs[0]))
	s.Run("topics --create --topic damaged", 0)
}
