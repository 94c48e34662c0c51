package admin

import (
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// A transaction is hanging if its coordinator doesn't know that it includes the partition.
func TestHangingTransaction(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Expect("", RunConfigs, "--alter", "--broker-defaults", "--add-config", "transaction.partition.verification.enable=false")
	conn, err := kgo.NewClient(kgo.SeedBrokers(v.Addr))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	init := kmsg.NewPtrInitProducerIDRequest()
	init.TransactionalID, init.TransactionTimeoutMillis, init.ProducerID, init.ProducerEpoch = kmsg.StringPtr("t"), 60000, -1, -1
	id, err := init.RequestWith(t.Context(), conn)
	if err != nil || id.ErrorCode != 0 {
		t.Fatal(id, err)
	}
	options := record.DefaultBatchOptions(0)
	options.ProducerID, options.ProducerEpoch, options.BaseSequence, options.Transactional = kafka.ProducerID(id.ProducerID), kafka.ProducerEpoch(id.ProducerEpoch), 0, true
	var b record.Builder
	b.Reset(options)
	b.Append(1, nil, []byte("x"))
	batch, err := b.AppendTo(nil)
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrProduceRequest()
	req.TransactionID, req.Acks, req.TimeoutMillis = kmsg.StringPtr("t"), -1, 10000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "a", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: 0, Records: batch}}}}
	resp, err := conn.SeedBrokers()[0].Request(t.Context(), client.AtMost{Request: req, Version: 11})
	if err != nil {
		t.Fatal(err)
	}
	if code := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Fatalf("produce: %v", client.CodeError(code, nil))
	}
	id1000 := strconv.FormatInt(id.ProducerID, 10)
	v.Expect("\na    \t0        \t"+id1000, RunTransactions, "find-hanging", "--topic", "a", "--max-transaction-timeout", "0")
	if status, out := v.Run(t.Context(), RunTransactions, nil, "abort", "--topic", "a", "--partition", "0", "--start-offset", "0", "--producer-id", id1000+"7"); status != 1 {
		t.Errorf("the abort for another producer printed %s", out)
	}
	v.Expect("", RunTransactions, "abort", "--topic", "a", "--partition", "0", "--start-offset", "0")
	out := v.Expect("Topic\t", RunTransactions, "find-hanging", "--topic", "a", "--max-transaction-timeout", "0")
	if strings.Contains(out, id1000) {
		t.Errorf("still hangs:\n%s", out)
	}
	v.Expect("None", RunTransactions, "describe-producers", "--topic", "a", "--partition", "0")
}

// A broker may learn of a topic after the tool. Kafka's tool then asks again.
func TestProducersOfLateTopic(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	a, err := client.NewAdmin(t.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: v.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	late := []kafka.TopicPartition{{Topic: "late"}}
	if _, err := askProducers(a, 1, late); client.JavaCode(err) != kerr.UnknownTopicOrPartition.Code {
		t.Fatalf("before the topic exists: %v", err)
	}
	result := make(chan error, 1)
	go func() { _, err := partitionProducers(a, 1, late); result <- err }()
	v.Create("late")
	// For a moment, the broker may know the topic and not have its log.
	if err := <-result; err != nil && client.JavaCode(err) != kerr.NotLeaderOrFollower.Code {
		t.Error(err)
	}
}

// Aborting a transaction that only seems to hang may undo a part of a committed one.
func TestNothingHangsWithoutItsCoordinator(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "transaction.state.log.num.partitions=2")
	v.CreateHalfOffline("__transaction_state")
	a, err := client.NewAdmin(t.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: v.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if hanging, err := hangingProducers(a, []openTransaction{{}}); err == nil || !strings.Contains(err.Error(), "__transaction_state-1 has no leader") {
		t.Errorf("got %v, %v", hanging, err)
	}
}

// Where Kafka's message doesn't name the cause, a log line should.
func TestHints(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	f := func(want string, tool func(*tool.Env) int, args ...string) {
		t.Helper()
		if status, out := v.Run(t.Context(), tool, nil, args...); status != 1 || !strings.Contains(out, want) {
			t.Errorf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
		}
	}
	f("missing closing )", RunTransactions, "list", "--transactional-id-pattern", "a(")
	f("at most 10000 partitions", RunTopics, "--create", "--topic", "a", "--partitions", "10001")
	f("The file nosuch does not exist.", RunTopics, "--list", "--command-config", "nosuch")
	f("The file nosuch does not exist.", RunTransactions, "--command-config", "nosuch", "list")
}
