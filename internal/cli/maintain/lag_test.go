package maintain

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func lagClient(v *clitest.Node, options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(v.Addr), kgo.DisableClientMetrics(), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50*time.Millisecond))...)
	if err != nil {
		v.T.Fatal(err)
	}
	v.T.Cleanup(cl.Close)
	return cl
}

func commitAt(t *testing.T, cl *kgo.Client, group, topic string, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	wait.For(t, "a commit", func() error { return kadm.NewClient(cl).CommitAllOffsets(t.Context(), group, offsets) })
}

func TestLagOfMarkersAndLosses(t *testing.T) {
	v := clitest.Start(t)
	v.Create("t")
	cl := lagClient(v, kgo.TransactionalID("x"), kgo.TransactionTimeout(15*time.Minute))
	// Offsets 0 and 1 are records. A marker, two aborted records and another marker follow.
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		wait.For(t, "a transaction", cl.BeginTransaction)
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if err := cl.EndTransaction(t.Context(), end); err != nil {
			t.Fatal(err)
		}
	}
	commitAt(t, cl, "done", "t", 2)
	commitAt(t, cl, "late\x1b", "t", 1)
	check := func() {
		t.Helper()
		v.Await(`"records": 5`, RunLag, "--json")
		v.Await(`"expiresInSeconds": 60`, RunLag, "--json")
		v.Await("Nothing waits", RunLag, "--group", "done")
	}
	check()
	v.Await(`"late\x1b" (no-members): Nobody reads t-0 from offset 1 on`, RunDoctor)
	v.Await("All replicas and controllers are in sync", RunDoctor)

	cl.Close()
	v.Stop()
	v = clitest.Start(t, "log.dirs="+v.Dir)
	check()
	v.Await(`"atLeast": true`, RunLag, "--json")

	var end kadm.Offsets
	end.AddOffset("t", 0, 6, -1)
	adm := kadm.NewClient(lagClient(v))
	wait.Until(t, "the deletion", func() bool {
		r, err := adm.DeleteRecords(t.Context(), end)
		return err == nil && r.Error() == nil
	})
	if out := v.Await("Offsets 1 to 5 of t-0 were deleted", RunDoctor); strings.Contains(out, "done:") {
		t.Error(out)
	}
}

func TestLagJSONKeepsNamesAsText(t *testing.T) {
	v := clitest.Start(t)
	v.Create("t")
	commitAt(t, lagClient(v), "a\u009b\u202e", "t", 0)
	v.Await(`"a\u009b\u202e"`, RunLag, "--json")
}

// TestResetMakesNoConsumer has a tool that resets a stopped group, and also reads the topic.
func TestResetMakesNoConsumer(t *testing.T) {
	v := clitest.Start(t)
	v.Create("t")
	for _, id := range []string{extension.ConsoleClient, extension.LocalClient + "-ops"} {
		tool := lagClient(v, kgo.ClientID(id), kgo.ConsumeTopics("t"))
		if err := tool.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		commitAt(t, tool, id, "t", 0)
		if err := tool.PollFetches(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		if out := v.Await("t-0", RunLag, "--group", id); strings.Contains(out, "127.0.0.1") {
			t.Error(out)
		}
	}
}

func TestLagObeysACLs(t *testing.T) {
	v := clitest.StartSecured(t)
	cl := lagClient(v.Node, kgo.SASL(plain.Auth{User: "admin", Pass: "p"}.AsMechanism()), kgo.AllowAutoTopicCreation())
	for _, topic := range []string{"hidden", "open"} {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		commitAt(t, cl, "mine", topic, 0)
		commitAt(t, cl, "theirs", topic, 0)
	}
	v.Until("admin", RunLag, "--json", `"hidden"`)
	v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation Describe --topic open --group mine", "mine")
	if out := v.Until("ops", RunLag, "--json", `"open"`); regexp.MustCompile(`hidden|theirs|"records": 2`).MatchString(out) {
		t.Error(out)
	}
	ops := lagClient(v.Node, kgo.SASL(plain.Auth{User: "ops", Pass: "p"}.AsMechanism()))
	resp, err := calls.LagFacts.Request(new(lag.Question)).(*kmsg.ListGroupsRequest).RequestWith(t.Context(), ops.SeedBrokers()[0])
	if err != nil || resp.ErrorCode != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("a broker's question from a user: %+v, %v", resp, err)
	}
}

// Local retention has deleted the record, but it only expires with retention.ms.
func TestLagInRemoteStorage(t *testing.T) {
	v, _ := startTiered(t, "1")
	cl := lagClient(v)
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: time.Now().Add(-24 * time.Hour)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	commitAt(t, cl, "g", "t", 0)
	v.Await("disk at 1; uploaded through 0", RunDoctor)
	if out := v.Await(" 143h", RunLag); strings.Contains(out, "deleted") {
		t.Error(out)
	}
}

// librdkafka and franz-go commit only in partitions from which they have read.
func TestLagOfAStoppedGroupWithoutACommit(t *testing.T) {
	v := clitest.Start(t, "num.partitions=2")
	cl := lagClient(v, kgo.AllowAutoTopicCreation(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	write := func(partition int32) {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: partition}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write(0)
	consumer := lagClient(v, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	wait.Until(t, "the record", func() bool { return consumer.PollFetches(t.Context()).NumRecords() > 0 })
	wait.For(t, "the commit", func() error { return consumer.CommitUncommittedOffsets(t.Context()) })
	consumer.Close()
	write(1)
	v.Await("Nobody reads t-1 from offset 0 on", RunLag)

	var end kadm.Offsets
	end.AddOffset("t", 1, 1, -1)
	wait.Until(t, "the deletion", func() bool {
		r, err := kadm.NewClient(cl).DeleteRecords(t.Context(), end)
		return err == nil && r.Error() == nil
	})
	v.Await("Offsets 0 to 0 of t-1 were deleted before", RunLag)
}
