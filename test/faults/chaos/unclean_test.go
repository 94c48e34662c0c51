//go:build integration

package chaos

import (
	"context"
	"flag"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var uncleanWithKafka = flag.Bool("unclean-with-kafka", false, "in TestUncleanElection, the winner is Kafka's broker, and Kafka opens the old leader's directory")

// TestUncleanElection loses brokers 2, 3 and 1. Broker 3 has more records than broker 2, but
// lacks the end of a transaction. Broker 4 is the coordinator.
func TestUncleanElection(t *testing.T) {
	t.Parallel()
	ours := member{software: peer.Highwater, roles: broker}
	winner := ours
	if *uncleanWithKafka {
		winner.software = peer.Kafka
	}
	m := newMixture(t, false, ours, ours, winner, ours, member{software: peer.Highwater, roles: controller})
	old, stable := m.members[0], m.members[3]
	tool := func(name string, args ...string) (stdout, stderr string) {
		t.Helper()
		var out, errs strings.Builder
		cmd := peer.Tool(peer.Highwater, name, args...)
		cmd.Stdout, cmd.Stderr = &out, &errs
		if err := cmd.Run(); err != nil {
			t.Fatalf("%s: %v\n%s%s", name, err, &out, &errs)
		}
		return out.String(), errs.String()
	}
	contains := func(text string, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if !strings.Contains(text, part) {
				t.Errorf("no %q in:\n%s", part, text)
			}
		}
	}
	for name, replicas := range map[string]string{"orders": "2:1:3", "__transaction_state": strings.Repeat("4,", 49) + "4"} {
		tool("topics", "--bootstrap-server", stable.Addr(), "--create", "--if-not-exists", "--topic", name, "--replica-assignment", replicas, "--config", "min.insync.replicas=1")
	}
	m.topics = []string{"orders"}
	m.await(3)

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	client := func(options ...kgo.Opt) *kgo.Client {
		return m.Client(append(options, kgo.SeedBrokers(stable.Addr()), kgo.DefaultProduceTopic("orders"), kgo.MetadataMinAge(50*time.Millisecond))...)
	}
	send := func(c *kgo.Client, value string) { m.must(c.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()) }
	read := func(want ...string) {
		t.Helper()
		c := client(kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		var got []string
		for len(got) < len(want) && ctx.Err() == nil {
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
		c.Close()
		if !slices.Equal(got, want) {
			t.Fatalf("read %q, want %q", got, want)
		}
	}
	plain, transactional := client(), client(kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute))
	send(plain, "everywhere")
	m.must(m.members[1].Kill())
	m.await(2)
	m.must(transactional.BeginTransaction())
	send(transactional, "unmarked")
	send(plain, "kept")
	m.must(m.members[2].Kill())
	m.await(1)
	m.must(transactional.EndTransaction(ctx, kgo.TryCommit))
	wait.Until(m.t, "the marker", func() bool {
		a, err := call(stable.Addr(), &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"x"}}, 0)
		return err == nil && a.(*kmsg.DescribeTransactionsResponse).TransactionStates[0].State == "CompleteCommit"
	})
	send(plain, "lost")
	m.must(old.Kill())
	m.Start(m.members[1:3]...)
	wait.Until(m.t, "two candidates and no leader", func() bool {
		return !slices.ContainsFunc(m.Live(), func(n peer.Node) bool {
			v, err := m.view(n)
			return err != nil || len(v.Brokers) != 3 || len(v.Topics[0].Partitions) == 0 || v.Topics[0].Partitions[0].Leader >= 0
		})
	})

	out, report := tool("leader-election", "--bootstrap-server", stable.Addr(), "--election-type", "unclean", "--all-topic-partitions")
	t.Log(out, report)
	if want := "Successfully completed leader election (UNCLEAN) for partitions orders-0\n"; out != want {
		t.Errorf("standard output is %q, want %q", out, want)
	}
	contains(report, "broker 3 leads", "broker 3: end offset 3, leader epoch 1", "from offset 3 on", "brokers [1]", "transaction from offset 1")
	read("everywhere", "unmarked", "kept") // the coordinator proves the commit

	m.Start(old)
	m.await(3)
	m.must(old.Stop())
	contains(old.Output(), "lacks offsets 3 to 4")
	const name = "00000000000000000003.to-4.epoch-1.diverged"
	out, _ = tool("fsck", old.Data())
	contains(out, name, "saved before it truncated")
	if *uncleanWithKafka {
		m.Nodes[0] = peer.SameHome(t, old, peer.Kafka, "")
		m.Start(m.Nodes[0])
		m.await(3)
	}
	out, report = tool("dump-log", "--print-data-log", "--files", filepath.Join(old.Data(), "orders-0", name))
	contains(out, "endTxnMarker: COMMIT", "payload: lost")
	if report != "" {
		t.Errorf("dump-log complains about the saved records: %s", report)
	}
}
