//go:build integration

package tiered

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/test/peer"
)

// newMixedCluster formats nodes that Kafka can run too, with a directory as their store.
func newMixedCluster(t *testing.T, n int) *cluster {
	plugin, err := peer.AivenPlugin()
	must.Succeed(t, err)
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

// sweepOnce lets Highwater upload segments that also stay local, and switches tiering off and on.
func (c *cluster) sweepOnce(n peer.Node, topic string) {
	awaitState := func(state tiered.State, sweep bool) {
		wait.Until(c.t, fmt.Sprint("a record with the state ", state), func() bool {
			return slices.ContainsFunc(catalog(n), func(r tiered.Record) bool { return r.State == state && (r.ID == tiered.SweepID) == sweep })
		})
	}
	c.alter(topic, "local.retention.bytes=-2", "remote.log.delete.on.disable=true")
	c.write(topic, perSegment+1)
	awaitState(tiered.CopyFinished, false)
	c.alter(topic, "remote.storage.enable=false")
	awaitState(tiered.DeleteStarted, true)
	awaitState(tiered.DeleteFinished, false)
	c.alter(topic, "remote.storage.enable=true", "local.retention.bytes=524288")
}

// catalog returns the records of the catalogue that are on a node's disk so far.
func catalog(n peer.Node) (all []tiered.Record) {
	names, _ := filepath.Glob(n.Data() + "/__remote_log_metadata-*/*.log")
	for _, name := range names {
		var p kmsg.FetchResponseTopicPartition
		p.RecordBatches, _ = os.ReadFile(name)
		got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &p, kgo.DefaultDecompressor(), nil)
		for _, r := range got.Records {
			if decoded, err := tiered.Decode(r.Value); err == nil {
				all = append(all, decoded)
			}
		}
	}
	return all
}

// TestEachOthersObjects lets the two take turns on one node. Each reads all segments, and uploads
// more in each of the four modes. The first turn leaves a sweep's record in the catalogue, which
// Kafka must get past to find any segment.
func TestEachOthersObjects(t *testing.T) {
	c := newMixedCluster(t, 1)
	for turn := range 9 {
		n, mode := c.assign(0, []peer.Software{peer.Highwater, peer.Kafka}[turn%2]), min(turn/2, 3)
		c.setMode(n, mode&1 != 0, mode&2 != 0)
		c.Start()
		c.create("a", 1<<20, 1)
		if turn == 0 {
			c.sweepOnce(n, "a")
		}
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
