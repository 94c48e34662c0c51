//go:build integration

package standby

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
)

// stuckPair returns a standby whose source is lost. Of three commits, it lacks the second one's
// record in audit-0. The group billing has committed offset 1 before that, and 2 afterwards.
func stuckPair(t *testing.T, source peer.Options) *site {
	source.Properties = []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"}
	a, b := newSite(t, 0, 3, source), newSite(t, 1, 1, peer.Options{})
	start(a, b)
	a.Await("topics --create --if-not-exists --topic orders --replica-assignment 1", 0)
	a.Await("topics --create --if-not-exists --topic audit --replica-assignment 3", 0)
	producer := a.Client(kgo.TransactionalID("shop"))
	commit := func(value string, topics ...string) {
		must.Succeed(t, producer.BeginTransaction())
		for _, topic := range topics {
			must.Succeed(t, producer.ProduceSync(a.Patient(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
		}
		must.Succeed(t, producer.EndTransaction(a.Patient(), kgo.TryCommit))
	}
	const commitOffset = "consumer-groups --group billing --topic orders --reset-offsets --execute --to-offset "
	commit("first", "orders", "audit")
	a.Await(commitOffset+"1", 0, "NEW-OFFSET")
	b.Await("standby follow --yes --source "+a.Servers(), 0)
	b.catchUp()
	b.Stop(b.Nodes...)

	commit("second", "orders", "audit")
	commit("third", "orders")
	a.Produce("orders", 0, "plain")
	a.Await(commitOffset+"2", 0, "NEW-OFFSET")
	a.Stop(a.Nodes[2])
	start(b)
	b.Await("standby promote --dry-run --force", 0, "(2 known). The copy of audit-0")
	b.Await("get-offsets --topic orders --command-config "+file(t, "client.id=highwater-local"), 0, "orders:0:7")
	b.Await("standby promote --dry-run --force --leave-out audit", 0, "(0 known)")
	a.Kill(a.Nodes[:2]...)
	return b
}

func (s *site) expectCut() {
	s.t.Helper()
	for topic, want := range map[string]string{"orders": "first plain", "audit": "first"} {
		if got := strings.Join(slices.Sorted(maps.Keys(s.read(topic, 1))), " "); got != want {
			s.t.Errorf("%s has %q, want %q", topic, got, want)
		}
	}
	s.Await("consumer-groups --describe --group billing", 0, "orders")
	if out := s.Run("consumer-groups --describe --group billing", 0); !regexp.MustCompile(`orders +0 +1 `).MatchString(out) {
		s.t.Errorf("the group has not gone back to offset 1:\n%s", out)
	}
}

func TestCut(t *testing.T) {
	t.Parallel()
	b := stuckPair(t, peer.Options{})
	sh := manual.NewShell(t)
	sh.Map("west:9092", b.Servers())
	sh.Map("/var/lib/highwater/data", b.Nodes[0].Data())
	page := sh.Open(t, "docs/operations/standby/cut.md")
	anyEpoch, anyHolder := manual.Vary(`(epoch|cut)-\d+`), manual.Vary(`( The copy of \S+ holds that time back\.)?$`)
	page.Await("--dry-run")
	page.Await("--leave-out", anyHolder)
	page.Once("--yes", anyEpoch)
	page.Done()
	b.expectCut()
	b.Run("recover-records --print --topic orders "+b.Nodes[0].Data(), 0, "second", "third")
	b.Run("standby status", 1, "Known loss: the records of 2 committed transactions")

	// The log's start passes the group that has gone back. Its auto.offset.reset is latest.
	b.Run("delete-records --offset-json-file "+file(t, `{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":6}]}`), 0)
	b.Run("console-consumer --topic orders --group billing --isolation-level read_committed --max-messages 1 --timeout-ms 60000", 0, "plain")
}

// TestCutOfKafka also lets Kafka read the rewritten logs.
func TestCutOfKafka(t *testing.T) {
	if *kafkas == "" {
		t.Skip("needs -kafkas")
	}
	for version := range strings.SplitSeq(*kafkas, ",") {
		t.Run(version, func(t *testing.T) {
			b := stuckPair(t, peer.Options{Software: peer.Kafka, Version: version})
			b.Run("standby promote --yes", 0, "(2 known)")
			b.toKafka().expectCut()
		})
	}
}
