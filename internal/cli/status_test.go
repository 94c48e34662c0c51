package cli

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
)

// TestFailuresHaveAStatus runs each command that fails under both kinds of name.
func TestFailuresHaveAStatus(t *testing.T) {
	t.Parallel()
	v, dir := clitest.Start(t), t.TempDir()
	v.Create("a")
	v.Create("small", "max.message.bytes=10")
	v.Expect("NEW-OFFSET", lookup("consumer-groups").Run, "--reset-offsets", "--group", "g", "--topic", "a", "--to-earliest", "--execute")
	fill := strings.NewReplacer("@", "--bootstrap-server "+v.Addr,
		"OTHER", tooltest.WriteIn(t, dir, "offsets.csv", "g,a,0,0\n"),
		"PLAN", tooltest.WritePlan(t, `{"version":1,"partitions":[{"topic":"a","partition":0,"replicas":[7]}]}`),
		"BEYOND", tooltest.WritePlan(t, `{"partitions":[{"topic":"a","partition":0,"offset":99}]}`),
		"SNAPSHOT", tooltest.WriteIn(t, dir, "00000000000000000000.snapshot", "nonsense, but long enough"))
	f := func(command string, kafkaStatus int, want string) {
		t.Helper()
		words := strings.Fields(fill.Replace(command))
		run := func(e *tool.Env) int {
			e.Stdin = strings.NewReader("a record\n")
			return e.Run(lookup(words[0]).Run)
		}
		if status, out, errs := tooltest.Call(t, run, words[1:]...); status != kafkaStatus {
			t.Errorf("kafka-%s ended with %d, want %d\n%s%s", command, status, kafkaStatus, out, errs)
		}
		native := func(e *tool.Env) int { e.Native = true; return run(e) }
		if status, out, errs := tooltest.Call(t, native, words[1:]...); status != 1 || !strings.Contains(errs, want) || strings.Contains(out, want) {
			t.Errorf("highwater %s ended with %d, want 1 and %q only on standard error\n%s\n--\n%s", command, status, want, out, errs)
		}
	}
	f("consumer-groups @ --describe --group nobody", 0, "nobody")
	f("consumer-groups @ --delete --group nobody", 0, "could not be deleted")
	f("consumer-groups @ --delete-offsets --group g --topic missing", 0, "Error: missing")
	f("consumer-groups @ --reset-offsets --group nobody --all-topics --to-earliest --execute", 0, "no offsets to reset")
	f("consumer-groups @ --reset-offsets --group g --group h --from-file OTHER --dry-run --export", 0, "No reset plan for group h")
	f("consumer-groups --validate-regex (", 0, "is invalid")
	f("share-groups @ --describe --group nobody", 0, "nobody")
	f("streams-groups @ --delete --group nobody", 0, "could not be deleted")
	f("topics @ --delete --topic missing", 1, "does not exist")
	f("acls @ --list", 1, "Error while executing ACL command")
	f("configs @ --describe --topic missing", 0, "doesn't exist")
	f("client-metrics @ --describe --name missing", 0, "doesn't exist")
	f("features @ upgrade --feature group.version=99", 1, "Could not upgrade")
	f("delete-records @ --offset-json-file BEYOND", 0, "OffsetOutOfRange")
	f("reassign-partitions @ --verify --reassignment-json-file PLAN --preserve-throttles", 0, "rather than 7")
	f("reassign-partitions @ --execute --reassignment-json-file PLAN", 1, "Unknown broker id 7")
	f("console-producer @ --topic small --timeout 0", 0, "RecordTooLarge")
	f("producer-perf-test @ --topic small --num-records 1 --record-size 100 --throughput -1", 0, "RecordTooLarge")
	f("consumer-perf-test @ --topic a --num-records 1 --timeout 1", 0, "Exiting before")
	f("console-consumer @ --topic a --partition 0 --offset 99 --command-property auto.offset.reset=none", 0, "terminating consumer")
	f("dump-log --files SNAPSHOT", 0, "napshot contained")

	// Warnings leave the status alone, and stay out of the records.
	consume := strings.Fields(fill.Replace("@ --topic a --partition 0 --timeout-ms 1 --property print.key=true"))
	if status, out, errs := tooltest.CallNative(t, lookup("console-consumer").Run, consume...); status != 0 || out != "" || !strings.Contains(errs, "deprecated") {
		t.Errorf("console-consumer ended with %d\n%s\n--\n%s", status, out, errs)
	}
}
