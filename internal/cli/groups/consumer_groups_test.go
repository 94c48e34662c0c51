package groups

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/cli/traffic"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// A file of offsets should work no matter which program wrote it, and with any group and topic
// names.
func TestOffsetsFile(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "10")
	group := ` a,"b" ü`
	v.Expect("", traffic.RunConsoleConsumer, "--topic", "a", "--group", group, "--from-beginning", "--max-messages", "1")
	name := filepath.Join(t.TempDir(), "offsets.csv")
	for _, text := range []string{"a,0,5", "\ufeffa,0,5\r\n", " a , 0 , 5 \r\n\r\n  \n", "\ufeff\"a\" ,0,5\n", tooltest.UTF16("a,0,5\r\n"), csvField(group) + ",a,0,5\n"} {
		if err := os.WriteFile(name, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
		v.Expect("\n"+group+"        a               0          5\n", RunConsumerGroups, "--reset-offsets", "--group", group, "--from-file", name, "--dry-run")
	}
	out := v.Expect("", RunConsumerGroups, "--reset-offsets", "--group", group, "--group", "c", "--topic", "a", "--to-offset", "7", "--dry-run", "--export")
	if err := os.WriteFile(name, []byte(out), 0o666); err != nil {
		t.Fatal(err)
	}
	v.Expect("\n"+group+"        a               0          7", RunConsumerGroups, "--reset-offsets", "--group", group, "--group", "c", "--from-file", name, "--execute")
	v.Expect("a               0          7               10              3 ", RunConsumerGroups, "--describe", "--group", group)
}

// A group that starts at the end of a topic should remember its position even if it has read
// nothing.
func TestIdleGroup(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "3")
	// idle runs a consumer until it times out, and expects a row in its group's description. The
	// time may end before the consumer has joined, so each attempt has more time, and a new group.
	idle := func(name, total, row string, args ...string) (group string) {
		t.Helper()
		timeout := 250
		wait.For(t, "the commit of an idle consumer", func() error {
			timeout = min(2*timeout, 16_000)
			group = fmt.Sprint(name, timeout)
			out := v.Expect("", traffic.RunConsoleConsumer, append(args, "--group", group, "--timeout-ms", fmt.Sprint(timeout))...)
			_, described := v.Run(t.Context(), RunConsumerGroups, nil, "--describe", "--group", group)
			if !strings.Contains(out, total) || !strings.Contains(strings.Join(strings.Fields(described), " "), group+" "+row+" ") {
				return fmt.Errorf("want %q and %q in\n%s%s", total, row, out, described)
			}
			return nil
		})
		return group
	}
	for i, protocol := range []string{"classic", "consumer"} {
		args := []string{"--topic", "a", "--command-property", "group.protocol=" + protocol}
		group := idle(protocol, "total of 0 messages", fmt.Sprintf("a 0 %d %[1]d 0", 3+i), args...)
		v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "1", "--value-prefix", "7")
		v.Expect("7.0\n", traffic.RunConsoleConsumer, append(args, "--group", group, "--max-messages", "1")...)
	}
	// There should be no lag after the end of a transaction either.
	v.Expect("", traffic.RunProducerPerf, "--topic", "b", "--num-records", "5", "--record-size", "10", "--throughput", "-1", "--transactional-id", "t")
	idle("g", "total of 5 messages", "b 0 6 6 0", "--topic", "b", "--from-beginning")
}

// A transaction with a failed record should not be committed.
func TestFailedTransaction(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a", "max.message.bytes=1000")
	status, out := v.Run(t.Context(), traffic.RunProducerPerf, nil, "--topic", "a", "--num-records", "3", "--record-size", "2000", "--throughput", "-1", "--transactional-id", "t")
	if status != 1 || !strings.Contains(out, "because we are in an error state") {
		t.Errorf("ended with %d and printed\n%s", status, out)
	}
	v.Expect("Abort", admin.RunTransactions, "describe", "--transactional-id", "t")
}

// TestDescribeGroupWithHoles describes a group with an offset but no member for one partition, a
// member but no offset for another, a partition without a leader, and one whose topic was deleted.
// Each of them should have a row, with "-" for missing values.
func TestDescribeGroupWithHoles(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Expect("", admin.RunTopics, "--create", "--topic", "a", "--replica-assignment", "1,1")
	v.Expect("", traffic.RunProducerPerf, "--topic", "a", "--num-records", "20", "--record-size", "10", "--throughput", "-1", "--command-property", "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner", "batch.size=0")

	conn, err := kgo.NewClient(kgo.SeedBrokers(v.Addr))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis, join.ProtocolType = "g", 30_000, 30_000, "consumer"
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{0, 0, 0, 0, 0, 0, 0, 0, 0, 0}}}
	joined, err := join.RequestWith(t.Context(), conn)
	if err != nil || joined.MemberID == "" {
		t.Fatal(joined, err)
	}
	join.MemberID = joined.MemberID
	if joined.ErrorCode != 0 {
		if joined, err = join.RequestWith(t.Context(), conn); err != nil || joined.ErrorCode != 0 {
			t.Fatal(joined, err)
		}
	}
	assigned := kmsg.NewConsumerMemberAssignment()
	assigned.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{1}}, {Topic: "gone", Partitions: []int32{0}}}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.Generation, sync.MemberID = "g", joined.Generation, joined.MemberID
	sync.ProtocolType, sync.Protocol = kmsg.StringPtr("consumer"), kmsg.StringPtr("range")
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assigned.AppendTo(nil)}}
	if r, err := sync.RequestWith(t.Context(), conn); err != nil || r.ErrorCode != 0 {
		t.Fatal(r, err)
	}
	lost := v.AddBroker(2) // only now, so that the group's coordinator is the first broker
	v.Expect("", admin.RunTopics, "--create", "--topic", "lost", "--replica-assignment", "2")
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation, commit.MemberID = "g", joined.Generation, joined.MemberID
	for _, topic := range []string{"a", "lost"} {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Offset = 5
		commit.Topics = append(commit.Topics, kmsg.OffsetCommitRequestTopic{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}})
	}
	resp, err := conn.SeedBrokers()[0].Request(t.Context(), client.AtMost{Request: commit, Version: 9}) // newer versions identify topics by id
	if err != nil || resp.(*kmsg.OffsetCommitResponse).Topics[1].Partitions[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	lost.Fence()
	out := v.Expect("", RunConsumerGroups, "--describe", "--group", "g")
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

// TestResetWithinLog resets a group's offset to positions outside of the log. The offset should be
// clamped to the nearest end of the log, and nothing should change without --execute.
func TestResetWithinLog(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "10")
	file := tooltest.WritePlan(t, `{"partitions":[{"topic":"a","partition":0,"offset":2}]}`)
	v.Expect("low_watermark: 2", admin.RunDeleteRecords, "--offset-json-file", file)
	reset := func(want string, args ...string) {
		t.Helper()
		v.Expect(want, RunConsumerGroups, append([]string{"--reset-offsets", "--group", "g", "--topic", "a"}, args...)...)
	}
	at := func(offset string) {
		t.Helper()
		v.Expect("g               a               0          "+offset+" ", RunConsumerGroups, "--describe", "--group", "g")
	}
	reset("a               0          5\n", "--to-offset", "5", "--execute")
	at("5 ")
	reset("a               0          2\n", "--shift-by", "-100")
	at("5 ")
	reset("a               0          2\n", "--shift-by", "-100", "--execute")
	at("2 ")
	reset("a               0          10\n", "--shift-by", "+100", "--execute")
	at("10")
	reset("New offset (99) is higher than latest offset for topic partition a-0. Value will be set to 10.", "--to-offset", "99", "--execute")
	at("10")
}
