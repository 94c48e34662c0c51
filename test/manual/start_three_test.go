//go:build integration

package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

const threeNodesGuide = "docs/start/three-nodes.md"

// TestThreeNodes follows the guide from its step 2 on. It shares the stand-ins for ssh, the package
// and systemd with the test of the production guide.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	h := newThreeHosts(t)
	h.sh.Must(t, "touch highwater.deb")
	for _, part := range []string{"-x509", "subjectAltName", "process.roles", "security.protocol=", "apt-get", "--standalone"} {
		h.sh.Must(t, Block(t, threeNodesGuide, part))
	}
	h.startRequested()

	page := h.sh.Open(t, threeNodesGuide)
	page.Await("describe --replication", Shows(`(?s)Leader(.*Follower){2}`), VaryColumns("NodeId", "LogEndOffset", "Lag"))
	page.Await("doctor", Shows("3 brokers"))
	page.Once("--create")
	page.Once("--alter")
	page.Once("acls")
	h.awaitPermissions()
	page.Once("echo Hello")
	page.Once("console-consumer", Shows("Hello\n"))
	page.Once("--topic other", Status(1), Shows("Authorization failed"))

	page.Once("systemctl stop")
	h.nodes.Stop(h.nodes.Node(1))
	page.Once("echo Again")
	page.Once("systemctl start")
	h.startRequested()
	page.Await("doctor", Shows("3 brokers"))
	page.Done()
	h.sh.Must(t, Block(t, threeNodesGuide, "restart --no-block")) // the stand-in only copies

	// The page sends its reader on to this command of the production guide.
	production := h.sh.Open(t, "docs/start/production.md")
	scrape := production.steps[production.take("curl")].command
	repeatUntilOK(t, h.sh, fmt.Sprintf(`[ "$(%s | grep -c ' 1$')" = 3 ]`, scrape))
}

// threeHosts are the guide's hosts. Each is a loopback address, and a directory of that name in
// which its commands and its node run.
type threeHosts struct {
	t     *testing.T
	sh    *Shell
	nodes *peer.Cluster
}

func newThreeHosts(t *testing.T) *threeHosts {
	h := &threeHosts{t: t, sh: NewShell(t)}
	h.nodes = peer.Adopt(t)
	ports, err := freeport.Find(4)
	if err != nil {
		t.Fatal(err)
	}
	for i, port := range []string{":9092", ":9093", ":9094", ":9404"} {
		h.sh.Map(port, fmt.Sprint(":", ports[i]))
	}
	for _, path := range []string{"etc/highwater", "var/lib/highwater", "var/log/highwater"} {
		h.sh.Map("/"+path, path)
	}
	h.sh.Map("DNS:", "IP:")
	for id := 1; id <= 3; id++ {
		address := fmt.Sprint("127.0.0.", id)
		h.sh.Map(fmt.Sprintf("kafka-%d.example.com", id), address)
		h.sh.Must(t, "mkdir "+address)
		home := filepath.Join(h.sh.Dir, address)
		command := []string{"env", "-C", home, "../highwater", "server-start", "etc/highwater/server.properties"}
		h.nodes.Open(peer.Existing{Software: peer.Highwater, ID: id, Home: home, Command: command})
	}
	h.sh.Env = []string{"HOSTS=" + h.sh.Dir, "STAND_INS=" + tree.Path("test/manual/testdata/hosts.sh"), "no_proxy=*"}
	h.sh.Prelude = "set -euo pipefail; source \"$STAND_INS\"\n" + Block(t, threeNodesGuide, "HIGHWATER_BOOTSTRAP_SERVER=")
	return h
}

// startRequested starts the nodes that systemctl was asked for. Like systemd, it waits for each.
func (h *threeHosts) startRequested() {
	h.t.Helper()
	for _, n := range h.nodes.Nodes {
		if os.Remove(filepath.Join(n.Home(), "started")) == nil {
			h.nodes.Start(n)
			awaitLogOf(h.t, n, "Kafka Server started")
		}
	}
}

// awaitPermissions waits until every broker knows the application's login and ACLs. A reader is
// slower than the cluster, and needs no such wait.
func (h *threeHosts) awaitPermissions() {
	h.t.Helper()
	repeatUntilOK(h.t, h.sh, `for host in "${hosts[@]}"; do
		highwater topics --bootstrap-server $host:9092 --command-config shop.properties --list | grep orders
	done`)
}
