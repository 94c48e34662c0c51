package serve

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestServerArgs verifies which processes server-stop recognizes as nodes.
func TestServerArgs(t *testing.T) {
	f := func(line, want string) {
		t.Helper()
		args, ok := serverArgs(strings.Fields(line))
		got := "-"
		if ok {
			got = strings.Join(args, " ")
		}
		if got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
	f("java -Xmx1G -cp x kafka.Kafka a.properties --override node.id=1", "a.properties --override node.id=1")
	f("/opt/kafka-server-start.sh a.properties", "a.properties")
	f("/usr/bin/highwater server-start a.properties", "a.properties")
	f("/usr/bin/highwater run-class -name x kafka.Kafka a.properties", "a.properties")
	f("/opt/kafka-run-class.sh kafka.Kafka a.properties", "a.properties")
	f("/etc/kafka/docker/run KAFKA_NODE_ID=1", "/opt/kafka/config/server.properties")
	f("highwater dev --dir x", "--dir x")
	f("highwater topics --list", "-")
	f("java -cp x kafka.Other", "-")
	f("vi kafka.Kafka", "-")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.properties"), []byte("node.id=3\nprocess.roles=broker\n"), 0o666); err != nil {
		t.Fatal(err)
	}
	n := runningNode{dir: dir, args: []string{logTo + "kafkaServer.out", "a.properties", "--override", "process.roles=controller"}}
	if n.property("node.id", "broker.id") != "3" || n.property("process.roles") != "controller" {
		t.Error("properties of a node")
	}
}

// macOS has no /proc.
func TestServerStopWithoutProc(t *testing.T) {
	if _, err := runningNodes(filepath.Join(t.TempDir(), "proc")); err == nil || !strings.Contains(err.Error(), "kill PID") {
		t.Errorf("got %v, want the way to stop a node", err)
	}
}

func TestServerStopIgnoresNoSelection(t *testing.T) {
	both := []runningNode{{args: []string{"--override", "node.id=1"}}, {args: []string{"--override", "node.id=2"}}}
	f := func(running []runningNode, id string, hasIgnored bool, want int) {
		t.Helper()
		if got, err := chooseNodes(running, "", id, hasIgnored); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("chose %v, %v, want %d nodes", got, err, want)
		}
	}
	f(both, "", false, 2)
	f(both, "", true, 0)
	f(both, "2", true, 1)
	f(both[:1], "", true, 1)
}
