//go:build integration

package tiered

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// newMixedCluster formats nodes that Kafka can run too, with a directory as their store.
func newMixedCluster(t *testing.T, n int) *cluster {
	plugin, err := peer.AivenPlugin()
	must(t, err)
	return newCluster(t, n, peer.Options{FormatArgs: []string{"--release-version", "4.3"}, Properties: slices.Concat(peer.TieredInDir(t.TempDir(), n), keyPair(t),
		[]string{plugin, "rsm.config.chunk.size=300000", "rsm.config.key.prefix=a/", "rsm.config.custom.metadata.fields.include=REMOTE_SIZE,OBJECT_PREFIX,OBJECT_KEY"})})
}

// assign gives the files and ports of a stopped node to a software.
func (c *cluster) assign(i int, s peer.Software) peer.Node {
	port := func(address string) int { return int(netip.MustParseAddrPort(address).Port()) }
	n := c.Nodes[i]
	c.Nodes[i] = peer.Open(c.t, peer.Existing{Software: s, Version: peer.TieredKafka, ID: n.ID(), Home: n.Home(), Broker: port(n.Addr()), Controller: port(n.Controller())})
	return c.Nodes[i]
}

// TestEachOthersObjects lets the two take turns on one node. Each reads all segments, and uploads
// more in each of the four modes.
func TestEachOthersObjects(t *testing.T) {
	c := newMixedCluster(t, 1)
	for turn := range 9 {
		n, mode := c.assign(0, []peer.Software{peer.Highwater, peer.Kafka}[turn%2]), min(turn/2, 3)
		c.setMode(n, mode&1 != 0, mode&2 != 0)
		c.Start()
		c.create("a", 1<<20, 1)
		c.awaitRemote(n, "a", c.write("a", 3*perSegment))
		c.read(n, "a", 0)
		c.Stop()
	}
	c.awaitOutput("0 errors, 0 warnings", "fsck", "--config", c.Nodes[0].Config(), "--remote")
}

// TestNodeByNode replaces the nodes of a running cluster, in both directions. Each misses so much
// that it must continue from the store.
func TestNodeByNode(t *testing.T) {
	c := newMixedCluster(t, 3)
	c.assign(0, peer.Kafka)
	c.assign(1, peer.Kafka)
	c.Start()
	c.create("a", 1<<20, 1, 2, 3)
	for _, step := range []struct {
		node int
		to   peer.Software
	}{{0, peer.Highwater}, {1, peer.Highwater}, {2, peer.Kafka}, {0, peer.Kafka}} {
		t.Logf("node %d becomes %s", step.node+1, step.to)
		c.write("a", 2*perSegment)
		c.Stop(c.Nodes[step.node])
		missed := c.write("a", 4*perSegment)
		for _, n := range c.Live() {
			c.awaitRemote(n, "a", missed+perSegment)
		}
		c.Start(c.assign(step.node, step.to))
		c.awaitOutput("All replicas and controllers are in sync", "doctor", fmt.Sprint("--bootstrap-server=", c.Nodes[step.node].Addr()), "--watch=100ms")
		for _, n := range c.Nodes {
			c.read(n, "a", 0)
		}
	}
}
