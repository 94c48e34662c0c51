package cli

import (
	"bytes"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestNoBootstrap verifies that without --bootstrap-server, a tool rejects the command line as
// Kafka's does if there is no broker at the default address.
func TestNoBootstrap(t *testing.T) {
	n := 0
	for tool := range strings.FieldsSeq("topics configs client-metrics consumer-groups share-groups streams-groups acls groups " +
		"reassign-partitions get-offsets log-dirs metadata-quorum features transactions cluster") {
		var cases []struct {
			Name   string
			Argv   []string
			Exit   any
			Stderr []string
		}
		fixture.JSON(t, "golden/tools/"+tool+".json", &cases)
		for _, c := range cases {
			if !strings.HasSuffix(c.Name, "no-bootstrap") {
				continue
			}
			n++
			status, _, errs := tooltest.Call(t, lookup(tool).Run, c.Argv...)
			want := strings.Join(strings.Fields(strings.ReplaceAll(strings.Join(c.Stderr, " "), "{USAGE}", "")), " ")
			want, _, _ = strings.Cut(want, " java.") // a stack trace
			if got := strings.Join(strings.Fields(errs), " "); status != 1 || !strings.Contains(got, want) {
				t.Errorf("%s %s: status %d\n got %s\nwant %s", tool, c.Argv, status, got, want)
			}
		}
	}
	if n < 10 {
		t.Errorf("only %d cases", n)
	}
}

// TestLocalBroker verifies which commands use the broker at the default address if
// --bootstrap-server is missing.
func TestLocalBroker(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	f := func(command string, want bool) {
		t.Helper()
		var errs bytes.Buffer
		words := strings.Fields(command)
		var got []string
		onParse(t, lookup(words[0]), words[1:], func(e *tool.Env, line *tool.Line) {
			e.Stderr = &errs
			defaults{local: addr}.tryLocal(e, line)
			got = line.Values(tool.Servers)
		})
		if slices.Contains(got, addr) != want || (errs.String() == "--bootstrap-server is missing; using "+addr+"\n") != want {
			t.Errorf("%s: got %q, and printed %q", command, got, errs.String())
		}
	}
	f("topics --describe --topic order-events", true)
	f("topics -list", true)
	f("topics --create --topic describe", false)
	f("topics --create --topic --list", false)
	f("topics --delete --topic x --list", false)
	f("topics --describe --bootstrap-server=h:1", false)
	f("topics --describe --help", false)
	f("configs --describe --entity-type topics --alter", false)
	f("consumer-groups --reset-offsets --group --list", false)
	f("cluster cluster-id", true)
	f("cluster cluster-id -b h:1", false)
	f("cluster unregister --id 1", false)
	f("metadata-quorum describe --status", true)
	f("metadata-quorum --bootstrap-c h:1 describe --status", false)
	f("metadata-quorum remove-controller -i 1 -d describe", false)
	f("transactions describe --transactional-id abort", true)
	f("transactions forceTerminateTransaction --transactionalId list", false)
	f("features disable --feature describe", false)
	f("console-producer --topic list", false)
	f("isr-changes", true)
	f("isr-changes --topic t", true)
	f("isr-changes --broker-list h:1", false)
	f("log-dirs --describe --broker-list 1", true)
	l.Close()
	f("topics --list", false)
}
