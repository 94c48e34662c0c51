package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Where Kafka's message doesn't name the cause, a log line should.
func TestHints(t *testing.T) {
	v := startTestNode(t)
	f := func(want string, tool func(*Env) int, args ...string) {
		t.Helper()
		if status, out := v.tool(t.Context(), tool, nil, args...); status != 1 || !strings.Contains(out, want) {
			t.Errorf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
		}
	}
	f("missing closing )", runTransactions, "list", "--transactional-id-pattern", "a(")
	f("at most 10000 partitions", runTopics, "--create", "--topic", "a", "--partitions", "10001")
	f("The file nosuch does not exist.", runTopics, "--list", "--command-config", "nosuch")
	f("The file nosuch does not exist.", runTransactions, "--command-config", "nosuch", "list")
}

// dynamicConfig writes the configuration of an unformatted node with a dynamic quorum.
func dynamicConfig(t *testing.T) string {
	dir := t.TempDir()
	file := filepath.Join(dir, "server.properties")
	text := `process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
controller.quorum.bootstrap.servers=127.0.0.1:9093
log.dirs=` + dir + "/data\n"
	if err := os.WriteFile(file, []byte(text), 0o666); err != nil {
		t.Fatal(err)
	}
	return file
}

// Start scripts ignore "already formatted", so another cluster's directory needs its own error.
func TestFormatOtherCluster(t *testing.T) {
	file := dynamicConfig(t)
	f := func(id, want string) {
		t.Helper()
		if _, out, errs := call(t, runStorage, "format", "--standalone", "-c", file, "-t", id); !strings.Contains(out+errs, want) {
			t.Errorf("%s: printed %s%s\nwant %s", id, out, errs, want)
		}
	}
	f("first-cluster-AAAAAAAA", "Formatting")
	f("first-cluster-AAAAAAAA", "already formatted")
	f("other-cluster-AAAAAAAA", "Invalid cluster.id")
}

// The tool and its page must both put the election before the start of empty brokers.
func TestStepsAfterQuorumRecover(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations/quorum-loss.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, rest := range map[string]string{"tool": afterQuorumRecover, "page": string(page)} {
		for _, step := range []string{
			"only the brokers that still have their data",
			"process.roles=controller",
			"--election-type unclean --all-topic-partitions",
			"Only then start the brokers with empty disks",
		} {
			var ok bool
			if _, rest, ok = strings.Cut(rest, step); !ok {
				t.Fatalf("%s: %q is missing or comes too early", name, step)
			}
		}
	}
}
