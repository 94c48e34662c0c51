//go:build integration

package manual

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// runAs lets other software or another command run a stopped node from now on.
func (s *setup) runAs(id int, e peer.Existing) peer.Node {
	n := s.Node(id)
	broker, controller := netip.MustParseAddrPort(n.Addr()), netip.MustParseAddrPort(n.Controller())
	e.ID, e.Home, e.Place.Host = id, n.Home(), broker.Addr().String()
	e.Broker, e.Controller = int(broker.Port()), int(controller.Port())
	return s.Open(e)
}

// TestTakeoverGuide takes a node over from Kafka, and gives it back. The other two nodes run
// Highwater from the beginning, which saves two JVMs.
func TestTakeoverGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("starts Kafka twice")
	}
	t.Parallel()
	const path = "docs/move/takeover.md"
	s := newSetup(t, 3, peer.Options{})
	s.on(2)
	s.sh.Prelude = Block(t, path, "HIGHWATER_BOOTSTRAP_SERVER=") + "cd /etc/highwater"
	s.Start(s.Node(1), s.runAs(2, peer.Existing{Software: peer.Kafka}), s.Node(3))
	s.createOrders()
	s.inSync()

	page := s.sh.Open(t, path)
	page.Once("config check", anyAdvice)
	page.Await("safe stop")
	s.Stop(s.Node(2))
	page.Once("fsck", Vary(`\d+ (batches|records|files|bytes)`))
	s.Start(s.runAs(2, peer.Existing{Software: peer.Highwater}))
	page.Await("doctor")
	page.Done()

	s.sh.Open(t, "docs/operations/kubernetes/strimzi.md").Await("doctor") // the same check, without an operator

	page = s.sh.Open(t, "docs/move/takeover-back.md")
	page.Await("doctor")
	page.Await("safe stop")
	s.Stop(s.Node(2))
	s.Start(s.runAs(2, peer.Existing{Software: peer.Kafka}))
	page.Await("doctor")
	page.Done()
}

// TestUpgradeGuide goes from the last release to this tree, and back. The file highwater.deb is a
// link to the binary that the page's script installs.
func TestUpgradeGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the last release")
	}
	t.Parallel()
	const path = "docs/operations/maintenance/upgrade.md"
	released, err := peer.Released(peer.LastRelease)
	if err != nil {
		t.Fatal(err)
	}
	s := newSetup(t, 3, peer.Options{Binary: released})
	s.standInForApt(released)
	s.Start()
	s.createOrders()
	s.sh.Must(t, "mkdir -p new/usr/bin && cp -P highwater new/usr/bin && cp -P highwater highwater.deb")
	anyNode := Vary(`\b[123]\b`) // the order depends on the active controller

	page := s.sh.Open(t, path)
	page.Once("config check", anyAdvice)
	page.Await("doctor")
	s.sh.Must(t, Block(t, path, "cat > upgrade-node"))
	page.Once("roll", anyNode)
	page.Await("doctor")
	s.sh.Prelude += "\n" + `STORE="--store file://$PWD/store"`
	s.sh.Must(t, "highwater backup run $STORE --once")
	page.Once("backup upgrade")

	s.sh.Must(t, "ln -sf "+released+" highwater.deb")
	page.Once("roll", anyNode)
	page.Done()
}

// standInForApt installs a binary on each host, and provides an ssh that replaces it with
// highwater.deb. That ssh asks the test for the restart, because the test owns the processes.
func (s *setup) standInForApt(binary string) {
	hosts := http.NewServeMux()
	for _, old := range s.Nodes {
		installed := filepath.Join(old.Home(), "highwater")
		if err := os.Symlink(binary, installed); err != nil {
			s.t.Fatal(err)
		}
		n := s.runAs(old.ID(), peer.Existing{Software: peer.Highwater, Command: []string{installed, "server-start", old.Config()}})
		hosts.HandleFunc(fmt.Sprint("/127.0.0.", n.ID()), func(w http.ResponseWriter, _ *http.Request) {
			err := errors.Join(n.Stop(), os.Remove(installed), os.Symlink(filepath.Join(s.sh.Dir, "highwater.deb"), installed))
			if err == nil {
				_, err = n.Start()
			}
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}
	server := httptest.NewServer(hosts)
	s.t.Cleanup(server.Close)
	s.sh.Must(s.t, writeCommand("ssh", "#!/bin/sh\ncurl -sS --noproxy '*' --fail-with-body "+server.URL+"/$2\n")+"chmod +x ssh")
}
