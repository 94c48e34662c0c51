//go:build integration

package manual

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// setup is the cluster of the guides for setting up: combined nodes on the hosts kafka-1, kafka-2
// and so on, each with a loopback address of its own.
type setup struct {
	*peer.Cluster
	t  *testing.T
	sh *Shell
}

// newSetup formats the nodes, and doesn't start them.
func newSetup(t *testing.T, nodes int, o peer.Options) *setup {
	o.Software = peer.Highwater
	o.Properties = append(o.Properties, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		fmt.Sprint("default.replication.factor=", nodes), fmt.Sprint("min.insync.replicas=", min(nodes, 2)))
	for i := range nodes {
		o.Places = append(o.Places, peer.Place{Host: fmt.Sprint("127.0.0.", i+1)})
	}
	s := &setup{Cluster: peer.NewCluster(t, nodes, o), t: t, sh: NewShell(t)}
	var servers []string
	for i, n := range s.Nodes {
		host, address := fmt.Sprint("kafka-", n.ID()), o.Places[i].Host
		servers = append(servers, host+":9092")
		s.sh.Map(host, address)
		s.sh.Map(host+":9092", n.Addr())
		s.sh.Map(host+":9093", n.Controller())
		for _, port := range []string{":9094", ":9095", ":9096"} {
			s.sh.Map(host+port, address+":"+s.freePort())
		}
	}
	s.sh.Prelude = "export HIGHWATER_BOOTSTRAP_SERVER=" + strings.Join(servers, ",")
	s.on(1)
	return s
}

func (s *setup) freePort() string {
	ports, err := freeport.Find(1)
	if err != nil {
		s.t.Fatal(err)
	}
	return fmt.Sprint(ports[0])
}

// on gives the pages' paths the meaning that they have on a node's host.
func (s *setup) on(id int) {
	s.sh.Map("/etc/highwater", s.Node(id).Home())
	s.sh.Map("/var/lib/kafka", s.Node(id).Data())
}

// set replaces or adds keys in every node's file. The listeners are written for kafka-1.
func (s *setup) set(properties string) {
	s.t.Helper()
	for _, n := range s.Nodes {
		s.on(n.ID())
		script := "set -e; cd /etc/highwater\n"
		for line := range strings.Lines(properties) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			value = strings.ReplaceAll(value, "://kafka-1", fmt.Sprint("://kafka-", n.ID()))
			script += fmt.Sprintf("sed -i '/^%s=/d' server.properties; echo '%[1]s=%s' >> server.properties\n", key, value)
		}
		s.sh.Must(s.t, script)
	}
	s.on(1)
}

// roll restarts one node at a time. It doesn't need the listener PLAINTEXT.
func (s *setup) roll() {
	s.t.Helper()
	for _, old := range s.Nodes {
		s.Stop(old)
		n := s.Open(peer.Existing{Software: peer.Highwater, ID: old.ID(), Home: old.Home()})
		s.Start(n)
		awaitLogOf(s.t, n, "Kafka Server started")
		s.inSync()
	}
}

func (s *setup) inSync() {
	s.t.Helper()
	repeatUntilOK(s.t, s.sh, "highwater doctor")
}

// createOrders creates the topic of the guides, with one partition and one record.
func (s *setup) createOrders() {
	s.t.Helper()
	repeatUntilOK(s.t, s.sh, "highwater topics --create --if-not-exists --topic orders --partitions 1")
	s.sh.Must(s.t, "echo Hello | highwater console-producer --topic orders --sync")
}

// repeatUntilOK repeats a command until its exit status is 0.
func repeatUntilOK(t *testing.T, sh *Shell, command string) {
	t.Helper()
	wait.For(t, command, func() error {
		if output, status := sh.Run(t, command); status != 0 {
			return fmt.Errorf("exit status %d:\n%s", status, output)
		}
		return nil
	})
}

func awaitLogOf(t *testing.T, n peer.Node, text string) {
	t.Helper()
	wait.For(t, "a line in the log", func() error {
		if !strings.Contains(n.Output(), text) {
			return fmt.Errorf("node %d has not logged %q", n.ID(), text)
		}
		return nil
	})
}

// writeCommand returns a command that writes lines to a file.
func writeCommand(file, lines string) string {
	return "cat > " + file + " <<'EOF'\n" + lines + "EOF\n"
}

// anyAdvice lets config check give more or less advice. Some of it depends on the test's directory.
var anyAdvice = Vary(`\d+ pieces of advice`)
