package cli

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/groups"
	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/cli/traffic"
)

func TestUnknownTool(t *testing.T) {
	f := func(word, want string) {
		t.Helper()
		if got := unknownTool(word); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f("topcs", `unknown tool "topcs"; did you mean topics?`)
	f("kafka-topic.sh", `unknown tool "kafka-topic.sh"; did you mean topics?`)
	f("reassign-partitions", "kafka-reassign-partitions is not part of this version")
	f("x", "unknown tool \"x\"; `highwater help` lists them")
	if _, out, errs := tooltest.Call(t, runHelp, "run-class"); !strings.Contains(out+errs, "USAGE") {
		t.Errorf("help run-class: %s%s", out, errs)
	}
	if _, out, _ := tooltest.Call(t, serve.RunStorage, "version-mapping", "--release-version", "3.9"); !strings.HasPrefix(out, "metadata.version=21 (3.9)\n") {
		t.Errorf("version-mapping: %s", out)
	}
}

// TestRefusals verifies that tools immediately reject requests that can't succeed.
func TestRefusals(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	f := func(want string, tool func(*tool.Env) int, args ...string) {
		t.Helper()
		if _, out := v.Run(t.Context(), tool, nil, append(args, clitest.Patient(t))...); !strings.Contains(out, want) {
			t.Errorf("%.80q printed %.500s\nwant %s", args, out, want)
		}
	}
	long := "follower.replication.throttled.replicas=" + strings.Repeat("1:1,", 8192)
	tooLong := "The value of follower.replication.throttled.replicas has 32768 bytes, but the maximum is 32767."
	f(tooLong, admin.RunConfigs, "--alter", "--topic", "a", "--add-config", strings.Replace(long, "=", "=[", 1)+"]")
	f(tooLong, admin.RunTopics, "--create", "--topic", "b", "--config", long)

	// An unknown partition should not prevent results for the others.
	file := filepath.Join(t.TempDir(), "offsets.json")
	if err := os.WriteFile(file, []byte(`{"partitions":[{"topic":"nobody","partition":0,"offset":0},{"topic":"a","partition":0,"offset":0}]}`), 0o666); err != nil {
		t.Fatal(err)
	}
	_, out := v.Run(t.Context(), admin.RunDeleteRecords, nil, "--offset-json-file", file, clitest.Patient(t))
	if a, b := strings.Index(out, "partition: a-0\tlow_watermark: 0"), strings.Index(out, "partition: nobody-0\terror: "); a < 0 || b < a {
		t.Errorf("delete-records printed %s", out)
	}
}

// TestIgnoredOptions tries options that an action doesn't use. Only the harmless ones may pass.
func TestIgnoredOptions(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	v.Create("a")
	v.Create("b")
	files := strings.NewReplacer("CSV", tooltest.WriteIn(t, t.TempDir(), "offsets", "a,0,0\nb,0,0\n"), "FILE", tooltest.WriteIn(t, t.TempDir(), "empty", ""))
	f := func(wantStatus int, command, want string) {
		t.Helper()
		words := strings.Fields(files.Replace(command))
		if status, out := v.Run(t.Context(), lookup(words[0]).Run, strings.NewReader(""), words[1:]...); status != wantStatus || !strings.Contains(out, want) {
			t.Errorf("%s ended with %d and printed %.300s\nwant %d and %s", command, status, out, wantStatus, want)
		}
	}
	const excluded, ignored = "can't be used with", "would be ignored"
	f(1, "topics --alter --topic a --partitions 2 --replication-factor 3", `Option "[replication-factor]" can't be used with option "[alter]"`)
	f(1, "topics --alter --topic a --replication-factor 3", "highwater balance --topic TOPIC --replication-factor N")
	f(1, "topics --delete --topic a --topic-id AAAAAAAAAAAAAAAAAAAAAg", excluded)
	f(1, "topics --delete --topic a --delete-config retention.ms", excluded)
	f(1, "topics --delete --topic a —dry-run", "not a recognized option")
	f(1, "topics --delete --topic a -- --dry-run", "not a recognized option")
	f(1, "configs --describe --topic a --add-config-file FILE", excluded)
	f(1, "delegation-tokens --command-config FILE --create --max-life-time-period -1 --owner-principal User:a --owner-principal User:b", "one owner")

	const reset = " --reset-offsets --group g --execute "
	f(1, "consumer-groups"+reset+"--topic a --all-topics --to-earliest", excluded)
	f(1, "consumer-groups"+reset+"--topic a --from-file CSV", "line 2: --topic doesn't name b-0")
	f(1, "consumer-groups --reset-offsets --group g --topic a --to-earliest --execute=false", "takes no value")
	f(0, "consumer-groups"+reset+"--topic a --topic b:0 --from-file CSV", "NEW-OFFSET")
	f(0, "consumer-groups"+reset+"--all-topics --from-file CSV", "NEW-OFFSET")
	f(1, "consumer-groups --delete --group g --export", excluded)
	f(1, "consumer-groups --delete-offsets --group g --topic a --to-offset 3", excluded)
	f(1, "share-groups --delete --group g --from-file CSV", excluded)
	f(1, "streams-groups --delete-offsets --group g --input-topic a --all-input-topics", excluded)
	f(1, "streams-groups --delete --group g --delete-internal-topic a --delete-all-internal-topics", excluded)
	f(1, "streams-application-reset --application-id g --to-offset 3", ignored)
	f(0, "streams-application-reset --application-id g --to-earliest", "Done.")
	f(0, "consumer-groups --delete --group g --all-topics --execute", "successful")

	f(0, "acls --add --topic a --allow-principal User:ann --operation Read --operation Write --force", "Adding")
	f(1, "acls --remove --force --topic a --operation Write", ignored)
	f(1, "acls --remove --force --topic a --producer", ignored)
	f(1, "acls --remove --force --topic a --allow-host 10.0.0.1", ignored)
	f(1, "acls --add --topic a --allow-principal User:bob --deny-host 10.0.0.1", ignored)
	f(1, "acls --add --topic a --cluster --resource-pattern-type prefixed --deny-principal User:bob", ignored)
	f(0, "acls --list --topic a --operation Read", "operation=READ")
	f(0, "acls --remove --force --topic a", "")
}

// TestConsumerGroup reads a topic with a console-consumer in a group. consumer-groups should then
// show the committed offsets.
func TestConsumerGroup(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	f := func(want string, tool func(*tool.Env) int, in string, args ...string) {
		t.Helper()
		if status, out := v.Run(t.Context(), tool, strings.NewReader(in), args...); status != 0 || !strings.Contains(out, want) {
			t.Fatalf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
		}
	}
	f("", traffic.RunConsoleProducer, "one\ntwo\nthree\n", "--topic", "a")
	f("one\ntwo\n", traffic.RunConsoleConsumer, "", "--topic", "a", "--group", "g", "--from-beginning", "--max-messages", "2")
	f("g               a               0          2               3               1 ", groups.RunConsumerGroups, "", "--describe", "--group", "g")
	f("three\n", traffic.RunConsoleConsumer, "", "--topic", "a", "--group", "g", "--from-beginning", "--max-messages", "1")
	f("('g') was successful.", groups.RunConsumerGroups, "", "--delete", "--group", "g")
}

// TestDoubtfulFiles checks that one doubtful line keeps a tool from changing anything.
func TestDoubtfulFiles(t *testing.T) {
	t.Parallel()
	v, dir := clitest.Start(t), t.TempDir()
	v.Create("a")
	v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "10")
	refused := func(want string, run func(*tool.Env) int, text string, args ...string) {
		t.Helper()
		if status, out := v.Run(t.Context(), run, strings.NewReader(""), append(args, tooltest.WriteIn(t, dir, "f", text))...); status != 1 || !strings.Contains(out, want) {
			t.Errorf("%q printed\n%s\nwant %s", args, out, want)
		}
	}
	v.Expect("", groups.RunConsumerGroups, "--reset-offsets", "--group", "g", "--topic", "a", "--to-offset", "9", "--execute")
	for _, run := range []func(*tool.Env) int{groups.RunConsumerGroups, groups.RunShareGroups, groups.RunStreamsGroups} {
		refused("line 1: the offset -1 is negative", run, "a,0,-1", "--reset-offsets", "--group", "new", "--execute", "--from-file")
	}
	refused(`line 2: the partitions "b-0,a-1" do not exist`, groups.RunConsumerGroups, "g,a,0,1\nh,b,0,1\nh,a,1,1", "--reset-offsets", "--group", "g", "--group", "h", "--execute", "--from-file")
	v.Expect("a,0,9", groups.RunConsumerGroups, "--reset-offsets", "--group", "g", "--topic", "a", "--to-current", "--dry-run", "--export")

	refused("b-0\terror: org.apache.kafka.common.errors.UnknownTopic", admin.RunDeleteRecords, `{"partitions":[{"topic":"b","partition":0,"offset":5}]}`, "--offset-json-file")
	refused("negative value -5", admin.RunDeleteRecords, `{"partitions":[{"topic":"a","partition":0,"offset":5},{"topic":"b","partition":0,"offset":-5}]}`, "--offset-json-file")
	refused("`offset` in {\"partition\":0,\"topic\":\"a\"}", admin.RunDeleteRecords, `{"partitions":[{"topic":"a","partition":0}]}`, "--offset-json-file")
	refused("line 1: the file is not valid JSON", admin.RunDeleteRecords, "// old\n{}", "--offset-json-file")
	v.Expect("a:0:0", admin.RunGetOffsets, "--topic", "a", "--time", "earliest")

	alter := []string{"--alter", "--topic", "a", "--add-config-file"}
	refused("line 2: retention.ms has another value in line 1", admin.RunConfigs, "retention.ms=1000\nretention.ms=1", alter...)
	refused("line 1: expected key=value", admin.RunConfigs, "cleanup.policy\n", alter...)
	refused("save the file as UTF-8", admin.RunConfigs, tooltest.UTF16("retention.ms=1")[2:], alter...)
	v.Expect("", admin.RunConfigs, append(alter, tooltest.WriteIn(t, dir, "f", tooltest.UTF16("retention.ms = 86400000 \r\nretention.ms 86400000")))...)
	v.Expect("retention.ms=86400000 sensitive", admin.RunConfigs, "--describe", "--topic", "a")
}

// The copier should copy each record exactly once even though it aborts some transactions, and the
// consumer should read the copies in order.
func TestCopyAndVerify(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("in")
	v.Create("out")
	v.Expect(`"acked":100`, traffic.RunVerifiableProducer, "--topic", "in", "--max-messages", "100")
	copier := func(e *tool.Env) int {
		e.Args = append([]string{"--broker-list"}, e.Args[1:]...)
		return traffic.RunMessageCopier(e)
	}
	args := []string{"--input-topic", "in", "--input-partition", "0", "--output-topic", "out", "--transactional-id", "t", "--consumer-group", "g", "--transaction-size", "10", "--enable-random-aborts"}
	v.Expect(`"totalProcessed":60,"consumed":60,"remaining":0`, copier, append(args, "--max-messages", "60")...)
	v.Expect(`"totalProcessed":40,"consumed":40,"remaining":0`, copier, args...)
	// A transaction's offsets become visible when its marker is written, shortly after the copier
	// exits.
	v.Await("g               in              0          100             100             0 ", groups.RunConsumerGroups, "--describe", "--group", "g")
	properties := filepath.Join(t.TempDir(), "consumer.properties")
	if err := os.WriteFile(properties, []byte("isolation.level=read_committed\n"), 0o666); err != nil {
		t.Fatal(err)
	}
	for _, protocol := range []string{"classic", "consumer"} {
		out := v.Expect(`"name":"shutdown_complete"`, traffic.RunVerifiableConsumer, "--topic", "out", "--group-id", protocol, "--group-protocol", protocol,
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
	v.Expect("99.9th = ", traffic.RunLatency, "--topic", "out", "--num-records", "5", "--producer-acks", "all", "--record-size", "10", "--num-headers", "1", "--record-header-key-size", "3", "--record-header-size", "-1")
}
