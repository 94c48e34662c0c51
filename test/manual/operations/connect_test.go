//go:build integration

package operations

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
)

func TestConnectGuide(t *testing.T) {
	const path = "docs/start/connect.md"
	const east, west = clusterID, "Zp4hN7sLQe2uWb9xKd6TgA" // the comparison would accept any id
	p := newPair(t, peer.Options{})
	p.sh.Prelude = manual.Block(t, path, "export")
	p.run("touch admin.properties")
	page := p.sh.Open(t, path)
	page.Once("cluster-id", shows(east))
	page.Once("--create", shows("^Using cluster "+east))
	p.sh.Prelude += "HIGHWATER_COMMAND_CONFIG=missing" // other servers don't get the file
	page.Once("cluster-id", shows(west))
	page.Done()

	// A standby redirects a change to its primary, unless the client id is that of the warning.
	p.sh.Prelude = manual.Block(t, path, "export")
	p.run("highwater standby follow --bootstrap-server west:9092 --source east:9092 --yes")
	p.awaitCopy("west")
	changes := func(id string) {
		t.Helper()
		out := p.run("HIGHWATER_BOOTSTRAP_SERVER=west:9092 highwater configs --alter --broker-defaults --add-config log.cleaner.threads=2")
		if !strings.HasPrefix(out, "Using cluster "+id) || !strings.Contains(out, "Completed updating") {
			t.Errorf("want a change of the cluster %s, got %q", id, out)
		}
	}
	changes(east)
	p.run("echo client.id=highwater-local >> admin.properties")
	changes(west)
}
