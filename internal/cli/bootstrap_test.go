package cli

import (
	"bytes"
	"net"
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
	for tool := range readers {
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

// TestAddBootstrap verifies which commands use the broker at the default address if
// --bootstrap-server is missing.
func TestAddBootstrap(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	f := func(command, want string) {
		t.Helper()
		var errs bytes.Buffer
		args := strings.Fields(command)
		got := strings.Join(addBootstrap(&tool.Env{Stderr: &errs}, args[0], args[1:], addr), " ")
		if got != strings.ReplaceAll(want, "ADDR", addr) {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
		if said := errs.String(); (said == "--bootstrap-server is missing; using "+addr+"\n") != strings.Contains(want, "ADDR") {
			t.Errorf("%s: printed %q", command, said)
		}
	}
	f("topics --describe --topic order-events", "--bootstrap-server ADDR --describe --topic order-events")
	f("topics -list", "--bootstrap-server ADDR -list")
	f("topics --create --topic describe", "--create --topic describe")
	f("topics --delete --topic x --list", "--delete --topic x --list")
	f("topics --describe --bootstrap-server=h:1", "--describe --bootstrap-server=h:1")
	f("topics --describe --help", "--describe --help")
	f("configs --describe --entity-type topics --alter", "--describe --entity-type topics --alter")
	f("cluster cluster-id", "cluster-id --bootstrap-server ADDR")
	f("cluster cluster-id -b h:1", "cluster-id -b h:1")
	f("cluster unregister --id 1", "unregister --id 1")
	f("metadata-quorum describe --status", "--bootstrap-server ADDR describe --status")
	f("metadata-quorum remove-controller -i 1", "remove-controller -i 1")
	f("console-producer --topic list", "--topic list")
	f("isr-changes", "--bootstrap-server ADDR")
	f("isr-changes --topic t", "--bootstrap-server ADDR --topic t")
	f("isr-changes --broker-list h:1", "--broker-list h:1")
	f("log-dirs --describe --broker-list 1", "--bootstrap-server ADDR --describe --broker-list 1")
	l.Close()
	f("topics --list", "--list")
}
