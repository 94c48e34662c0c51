//go:build integration

package tiered

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// TestUpgrade takes a cluster of the last release to this one and back, node by node. Each release
// must serve what the other has uploaded, and restore the topics that the other has kept. Tiering
// can't be switched off before the upgrade has ended.
func TestUpgrade(t *testing.T) {
	installed := peer.InstallLastRelease(t)
	c := newCluster(t, 3, peer.Options{Binary: installed.Path, Properties: append(peer.TieredInDir(t.TempDir(), 3), "min.insync.replicas=2")})
	c.Start()
	tool := func(want, command string) {
		t.Helper()
		words := strings.Fields(command + " --bootstrap-server " + c.Servers())
		c.awaitOutput(want, words[0], words[1:]...)
	}
	tool("Completed", "configs --alter --entity-type brokers --entity-default --add-config highwater.deleted.topics.retention.ms=86400000")
	// upload returns once the first of some new records is only in the store.
	upload := func(topic string) {
		first := c.write(topic, 2*perSegment)
		for _, n := range c.Nodes {
			c.awaitRemote(n, topic, first)
		}
	}
	c.create("orders", 1<<20, 1, 2, 3)
	c.create("kept", 1<<20, 2, 3, 1)
	c.create("ended", 1<<20, 1, 2)
	upload("orders")
	const switchOff = "configs --alter --topic ended --add-config remote.storage.enable=false,remote.log.delete.on.disable=true"

	for _, binary := range []string{installed.Newer, installed.Older} {
		upload("kept")
		tool("", "topics --delete --topic kept")
		tool("kept", "undelete --list")
		installed.Install(binary)
		for _, n := range c.Nodes {
			c.Stop(n)
			c.write("orders", perSegment)
			lastUpgrade := binary == installed.Newer && n == c.Nodes[2]
			if lastUpgrade { // so the active controller is upgraded
				tool("The brokers [3] run Kafka or an older Highwater", switchOff)
			}
			c.Start(n)
			if lastUpgrade {
				tool("Completed", switchOff)
			}
			tool("All replicas and controllers are in sync", "doctor")
			tool("", "leader-election --election-type preferred --all-topic-partitions")
			upload("orders")
		}
		tool("", "undelete --topic kept --yes")
		for _, n := range c.Nodes {
			c.read(n, "orders", 0)
			c.read(n, "kept", 0)
		}
	}
}
