//go:build integration

package operations

import (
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
	p.sh.Prelude = manual.Block(t, path, "export")
	p.run("highwater standby follow --bootstrap-server west:9092 --source east:9092 --yes")
	p.awaitCopy("west")
	page.Once("--alter", shows("^Using cluster "+east))
	page.Once("echo")
	page.Once("--alter", shows("^Using cluster "+west))
	page.Done()
}
