package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// expect runs a tool and checks that it succeeds and prints want.
func (v *testNode) expect(want string, run func(*Env) int, args ...string) string {
	v.t.Helper()
	status, out := v.tool(v.t.Context(), run, strings.NewReader(""), args...)
	if status != 0 || !strings.Contains(out, want) {
		v.t.Fatalf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
	}
	return out
}

func TestCSVFields(t *testing.T) {
	f := func(line string, want ...string) {
		t.Helper()
		if got, err := csvFields(line, ","); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f("a,0,5", "a", "0", "5")
	f(" a , 0\t,5 \r", "a", "0", "5")
	f(`"a,b" ,c,0,5`, "a,b", "c", "0", "5")
	f(`" a ""b""",""""`, ` a "b"`, `"`)
	f(`"",`, "", "")
	for _, s := range []string{"a", ` a ""b,`, "a-name-with-more-than-24-characters", "it's"} {
		f(csvField(s)+",1", s, "1")
	}
}

// A file of offsets should work no matter which program wrote it, and with any group and topic
// names.
func TestOffsetsFile(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	v.expect("", runVerifiableProducer, "--topic", "a", "--max-messages", "10")
	group := ` a,"b" ü`
	v.expect("", runConsoleConsumer, "--topic", "a", "--group", group, "--from-beginning", "--max-messages", "1")
	name := filepath.Join(t.TempDir(), "offsets.csv")
	for _, text := range []string{"a,0,5", "\ufeffa,0,5\r\n", " a , 0 , 5 \r\n\r\n  \n", "\ufeff\"a\" ,0,5\n", utf16Text("a,0,5\r\n"), csvField(group) + ",a,0,5\n"} {
		if err := os.WriteFile(name, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
		v.expect("\n"+group+"        a               0          5\n", runConsumerGroups, "--reset-offsets", "--group", group, "--from-file", name, "--dry-run")
	}
	out := v.expect("", runConsumerGroups, "--reset-offsets", "--group", group, "--group", "c", "--topic", "a", "--to-offset", "7", "--dry-run", "--export")
	if err := os.WriteFile(name, []byte(out), 0o666); err != nil {
		t.Fatal(err)
	}
	v.expect("\n"+group+"        a               0          7", runConsumerGroups, "--reset-offsets", "--group", group, "--group", "c", "--from-file", name, "--execute")
	v.expect("a               0          7               10              3 ", runConsumerGroups, "--describe", "--group", group)
}

// The copier should copy each record exactly once even though it aborts some transactions, and the
// consumer should read the copies in order.
func TestCopyAndVerify(t *testing.T) {
	v := startTestNode(t)
	v.create("in")
	v.create("out")
	v.expect(`"acked":100`, runVerifiableProducer, "--topic", "in", "--max-messages", "100")
	copier := func(e *Env) int {
		e.Args = append([]string{"--broker-list"}, e.Args[1:]...)
		return runMessageCopier(e)
	}
	args := []string{"--input-topic", "in", "--input-partition", "0", "--output-topic", "out", "--transactional-id", "t", "--consumer-group", "g", "--transaction-size", "10", "--enable-random-aborts"}
	v.expect(`"totalProcessed":60,"consumed":60,"remaining":0`, copier, append(args, "--max-messages", "60")...)
	v.expect(`"totalProcessed":40,"consumed":40,"remaining":0`, copier, args...)
	// A transaction's offsets become visible when its marker is written, shortly after the copier
	// exits.
	for begin := time.Now(); ; {
		_, out := v.tool(t.Context(), runConsumerGroups, strings.NewReader(""), "--describe", "--group", "g")
		if strings.Contains(out, "g               in              0          100             100             0 ") {
			break
		}
		if time.Since(begin) > 20*time.Second {
			t.Fatalf("the last transaction's offsets do not count:\n%s", out)
		}
	}
	properties := filepath.Join(t.TempDir(), "consumer.properties")
	if err := os.WriteFile(properties, []byte("isolation.level=read_committed\n"), 0o666); err != nil {
		t.Fatal(err)
	}
	for _, protocol := range []string{"classic", "consumer"} {
		out := v.expect(`"name":"shutdown_complete"`, runVerifiableConsumer, "--topic", "out", "--group-id", protocol, "--group-protocol", protocol,
			"--max-messages", "100", "--verbose", "--command-config", properties)
		for i := range 100 {
			value := `"value":"` + strconv.Itoa(i) + `"`
			at := strings.Index(out, value)
			if at < 0 {
				t.Fatalf("%s is missing, or not in order", value)
			}
			out = out[at:]
		}
	}
	v.expect("99.9th = ", runLatency, "--topic", "out", "--num-records", "5", "--producer-acks", "all", "--record-size", "10", "--num-headers", "1", "--record-header-key-size", "3", "--record-header-size", "-1")
}

// A transaction is hanging if its coordinator doesn't know that it includes the partition.
func TestHangingTransaction(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	v.expect("", runConfigs, "--alter", "--broker-defaults", "--add-config", "transaction.partition.verification.enable=false")
	client, err := kgo.NewClient(kgo.SeedBrokers(v.addr))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	init := kmsg.NewPtrInitProducerIDRequest()
	init.TransactionalID, init.TransactionTimeoutMillis, init.ProducerID, init.ProducerEpoch = kmsg.StringPtr("t"), 60000, -1, -1
	id, err := init.RequestWith(t.Context(), client)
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
	resp, err := client.SeedBrokers()[0].Request(t.Context(), atMost{req, 11})
	if err != nil {
		t.Fatal(err)
	}
	if code := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Fatalf("produce: %v", codeError(code, nil))
	}
	id1000 := strconv.FormatInt(id.ProducerID, 10)
	v.expect("\na    \t0        \t"+id1000, runTransactions, "find-hanging", "--topic", "a", "--max-transaction-timeout", "0")
	v.expect("", runTransactions, "abort", "--topic", "a", "--partition", "0", "--start-offset", "0")
	out := v.expect("Topic\t", runTransactions, "find-hanging", "--topic", "a", "--max-transaction-timeout", "0")
	if strings.Contains(out, id1000) {
		t.Errorf("still hangs:\n%s", out)
	}
	v.expect("None", runTransactions, "describe-producers", "--topic", "a", "--partition", "0")
}

// A group that starts at the end of a topic should remember its position even if it has read
// nothing.
func TestIdleGroup(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	v.expect("", runVerifiableProducer, "--topic", "a", "--max-messages", "3")
	for _, protocol := range []string{"classic", "consumer"} {
		args := []string{"--topic", "a", "--group", protocol, "--command-property", "group.protocol=" + protocol}
		v.expect("total of 0 messages", runConsoleConsumer, append(args, "--timeout-ms", "1500")...)
		v.expect("", runVerifiableProducer, "--topic", "a", "--max-messages", "1", "--value-prefix", "7")
		v.expect("7.0\n", runConsoleConsumer, append(args, "--max-messages", "1")...)
	}
	// There should be no lag after the end of a transaction either.
	v.expect("", runProducerPerf, "--topic", "b", "--num-records", "5", "--record-size", "10", "--throughput", "-1", "--transactional-id", "t")
	v.expect("total of 5 messages", runConsoleConsumer, "--topic", "b", "--group", "g", "--from-beginning", "--timeout-ms", "2000")
	v.expect("g               b               0          6               6               0 ", runConsumerGroups, "--describe", "--group", "g")
}

// A transaction with a failed record should not be committed.
func TestFailedTransaction(t *testing.T) {
	v := startTestNode(t)
	v.create("a", "max.message.bytes=1000")
	status, out := v.tool(t.Context(), runProducerPerf, nil, "--topic", "a", "--num-records", "3", "--record-size", "2000", "--throughput", "-1", "--transactional-id", "t")
	if status != 1 || !strings.Contains(out, "because we are in an error state") {
		t.Errorf("ended with %d and printed\n%s", status, out)
	}
	v.expect("Abort", runTransactions, "describe", "--transactional-id", "t")
}

// TestDescribeGroupWithHoles describes a group with an offset but no member for one partition, a
// member but no offset for another, a partition without a leader, and one whose topic was deleted.
// Each of them should have a row, with "-" for missing values.
func TestDescribeGroupWithHoles(t *testing.T) {
	v := startTestNode(t)
	v.expect("", runTopics, "--create", "--topic", "a", "--replica-assignment", "1,1")
	v.expect("", runProducerPerf, "--topic", "a", "--num-records", "20", "--record-size", "10", "--throughput", "-1", "--command-property", "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner", "batch.size=0")

	client, err := kgo.NewClient(kgo.SeedBrokers(v.addr))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis, join.ProtocolType = "g", 30_000, 30_000, "consumer"
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{0, 0, 0, 0, 0, 0, 0, 0, 0, 0}}}
	joined, err := join.RequestWith(t.Context(), client)
	if err != nil || joined.MemberID == "" {
		t.Fatal(joined, err)
	}
	if join.MemberID = joined.MemberID; joined.ErrorCode != 0 {
		if joined, err = join.RequestWith(t.Context(), client); err != nil || joined.ErrorCode != 0 {
			t.Fatal(joined, err)
		}
	}
	assigned := kmsg.NewConsumerMemberAssignment()
	assigned.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{1}}, {Topic: "gone", Partitions: []int32{0}}}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.Generation, sync.MemberID = "g", joined.Generation, joined.MemberID
	sync.ProtocolType, sync.Protocol = kmsg.StringPtr("consumer"), kmsg.StringPtr("range")
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assigned.AppendTo(nil)}}
	if r, err := sync.RequestWith(t.Context(), client); err != nil || r.ErrorCode != 0 {
		t.Fatal(r, err)
	}
	lost := v.addBroker(2) // only now, so that the group's coordinator is the first broker
	v.expect("", runTopics, "--create", "--topic", "lost", "--replica-assignment", "2")
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation, commit.MemberID = "g", joined.Generation, joined.MemberID
	for _, topic := range []string{"a", "lost"} {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Offset = 5
		commit.Topics = append(commit.Topics, kmsg.OffsetCommitRequestTopic{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}})
	}
	resp, err := client.SeedBrokers()[0].Request(t.Context(), atMost{commit, 9}) // newer versions identify topics by id
	if err != nil || resp.(*kmsg.OffsetCommitResponse).Topics[1].Partitions[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	lost.end()
	for !strings.Contains(v.expect("", runTopics, "--describe", "--topic", "lost"), "Leader: none") {
	}
	out := v.expect("", runConsumerGroups, "--describe", "--group", "g")
	var got []string
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) > 5 && f[0] == "g" {
			got = append(got, strings.Join(f[1:6], " "))
		}
	}
	slices.Sort(got)
	if want := []string{"a 0 5 10 5", "a 1 - 10 -", "gone 0 - - -", "lost 0 5 - -"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q\n%s", got, want, out)
	}
}
