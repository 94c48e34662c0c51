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
	"strings"
	"sync/atomic"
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
	s.sh.Must(t, Block(t, path, "cat > downgrade-node"))
	s.inSync()
	s.sh.Must(t, "./ssh -n kafka-1 sudo systemctl kill highwater")
	if output, status := s.sh.Run(t, "./downgrade-node kafka-1 1"); status != 1 || !strings.Contains(output, "still has a journal") {
		t.Fatalf("after a crash, the script ended with status %d:\n%s", status, output)
	}
	s.sh.Must(t, "./ssh -n kafka-1 sudo systemctl start highwater")
	s.inSync()
	page.Once("roll", anyNode)
	page.Done()
}

// standInForApt installs a binary on each host, and provides an ssh that knows the commands of the
// page's scripts. Its apt-get replaces the binary with highwater.deb, and restarts the node as the
// package does. The test owns the processes, so that ssh asks it to stop and start them.
func (s *setup) standInForApt(binary string) {
	hosts := http.NewServeMux()
	for _, old := range s.Nodes {
		host, installed := fmt.Sprint("127.0.0.", old.ID()), filepath.Join(old.Home(), "highwater")
		if err := errors.Join(os.Symlink(binary, installed), os.Symlink(old.Data(), filepath.Join(s.sh.Dir, "data-"+host))); err != nil {
			s.t.Fatal(err)
		}
		n := s.runAs(old.ID(), peer.Existing{Software: peer.Highwater, Command: []string{installed, "server-start", old.Config()}})
		var stopped atomic.Bool
		stop := func() error {
			if stopped.Swap(true) {
				return nil
			}
			return n.Stop()
		}
		start := func() (err error) {
			if stopped.Swap(false) {
				_, err = n.Start()
			}
			return err
		}
		kill := func() error {
			stopped.Store(true)
			return n.Kill()
		}
		install := func() error {
			packaged, err := filepath.EvalSymlinks(filepath.Join(s.sh.Dir, "highwater.deb"))
			if err := errors.Join(err, stop(), os.Remove(installed), os.Symlink(packaged, installed)); err != nil {
				return err
			}
			return start()
		}
		for verb, do := range map[string]func() error{"stop": stop, "start": start, "kill": kill, "install": install} {
			hosts.HandleFunc("/"+host+"/"+verb, func(w http.ResponseWriter, _ *http.Request) {
				if err := do(); err != nil {
					http.Error(w, err.Error(), http.StatusInternalServerError)
				}
			})
		}
	}
	server := httptest.NewServer(hosts)
	s.t.Cleanup(server.Close)
	s.sh.Must(s.t, writeCommand("ssh", `#!/bin/sh
case "$3" in
"sudo find "*) eval "$(echo "${3#sudo }" | sed "s|/var/lib/highwater/data|data-$2|")" ;;
*) curl -sS --noproxy '*' --fail-with-body `+server.URL+`/$2/$5 ;;
esac
`)+"chmod +x ssh")
}
