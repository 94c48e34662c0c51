//go:build integration

package tiered

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/test/peer"
)

// transact writes a transaction, and returns the offsets of its records.
func (c *cluster) transact(topic string, count int, end kgo.TransactionEndTry) (offsets []int64) {
	p := c.Client(kgo.TransactionalID("writer"), kgo.TransactionTimeout(wait.Patience),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1))
	defer p.Close()
	must.Succeed(c.t, p.BeginTransaction())
	for range count {
		r := &kgo.Record{Topic: topic, Value: value(c.ends[topic])}
		must.Succeed(c.t, p.ProduceSync(c.t.Context(), r).FirstErr())
		offsets, c.ends[topic] = append(offsets, r.Offset), r.Offset+1
	}
	must.Succeed(c.t, p.EndTransaction(c.t.Context(), end))
	c.ends[topic]++
	return offsets
}

// consume checks that a consumer from the start gets these offsets first, with their records.
func (c *cluster) consume(topic string, level kgo.IsolationLevel, want ...[]int64) {
	c.t.Helper()
	consumer := c.Client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level))
	defer consumer.Close()
	ctx := c.Patient()
	for left := slices.Concat(want...); len(left) > 0; {
		for _, r := range consumer.PollRecords(ctx, len(left)).Records() {
			if r.Offset != left[0] || !bytes.Equal(r.Value, value(r.Offset)) {
				c.t.Fatalf("got offset %d, and not the record at %d", r.Offset, left[0])
			}
			left = left[1:]
		}
		must.Succeed(c.t, ctx.Err())
	}
}

func (c *cluster) awaitTiered(want string, args ...string) {
	c.t.Helper()
	c.awaitOutput(want, "tiered", append(args, "--yes", "--config", c.Nodes[0].Config(), "--bootstrap-server", c.Servers())...)
}

// remove removes files from the log directories of all nodes.
func (c *cluster) remove(pattern string) {
	for _, n := range c.Nodes {
		names, _ := filepath.Glob(filepath.Join(n.Data(), pattern))
		for _, name := range names {
			must.Succeed(c.t, os.RemoveAll(name))
		}
	}
}

// TestRebuiltCatalog removes a catalogue with uploads of Kafka and of Highwater. Both then read it.
func TestRebuiltCatalog(t *testing.T) {
	t.Parallel()
	c := newMixedCluster(t, 1)
	var committed []int64
	for _, software := range []peer.Software{peer.Kafka, peer.Highwater} {
		n := c.assign(0, software)
		c.setMode(n, true, true)
		c.Start()
		c.create("a", 1<<20, 1)
		c.transact("a", perSegment+2, kgo.TryAbort)
		written := c.transact("a", 2*perSegment, kgo.TryCommit)
		committed = append(committed, written...)
		c.awaitRemote(n, "a", written[0])
		c.Stop()
	}
	first := catalog(c.Nodes[0])[0].Segment
	parts, _ := filepath.Glob(c.Nodes[0].Data() + "/__remote_log_metadata-*")
	c.remove("__remote_log_metadata-*")
	c.Start()
	c.writeForkMark(&first, int32(len(parts))) // Kafka must get past it to find any segment
	c.awaitTiered("Wrote the entries", "rebuild")
	c.awaitTiered("There is no entry to write", "rebuild")
	c.consume("a", kgo.ReadCommitted(), committed)
	c.Stop()
	c.Start(c.assign(0, peer.Kafka))
	c.consume("a", kgo.ReadCommitted(), committed)
}

func (c *cluster) writeForkMark(s *tiered.Segment, catalogPartitions int32) {
	value, err := tiered.Encode(new(tiered.ForkRecord(s, tiered.Fork{State: tiered.ForkKept})))
	must.Succeed(c.t, err)
	p := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	defer p.Close()
	mark := &kgo.Record{Topic: "__remote_log_metadata", Partition: tiered.CatalogPartition(s.Partition, catalogPartitions), Value: value}
	must.Succeed(c.t, p.ProduceSync(c.t.Context(), mark).FirstErr())
}

// TestResumedPartition replaces the only log directory of each of three brokers.
func TestResumedPartition(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, peer.Options{Properties: peer.TieredInDir(t.TempDir(), 3)})
	c.Start()
	c.create("a", 1<<20, 1, 2, 3)
	aborted := c.transact("a", perSegment+2, kgo.TryAbort)
	committed := c.transact("a", perSegment+2, kgo.TryCommit)
	torn := c.transact("a", perSegment+2, kgo.TryCommit)[:6] // the rest is in the active segment
	c.awaitRemote(c.Nodes[0], "a", torn[5])
	c.Stop()
	c.replaceLogDirs()
	c.Start()

	wait.Until(t, "leaders of the catalogue", c.followElections)
	c.awaitTiered("run highwater tiered rebuild first", "resume", "--offsets", "all")
	c.awaitTiered("Wrote the entries of 3 segments", "rebuild")
	c.awaitTiered("that began at offset 26", "resume")
	c.awaitTiered("goes on at offset 32", "resume", "--offsets", "all")
	c.ends["a"] = 33
	later := []int64{c.write("a", 1)}
	c.consume("a", kgo.ReadUncommitted(), aborted, committed, torn, later)
	c.consume("a", kgo.ReadCommitted(), committed, later)

	c.awaitISR(3)
	c.Stop(c.Nodes[0])
	c.consume("a", kgo.ReadCommitted(), committed, later)
}

// followElections holds the elections that rebuild asks for, and reports whether it has a plan.
func (c *cluster) followElections() bool {
	server := "--bootstrap-server=" + c.Nodes[0].Addr()
	out, _ := peer.Tool(peer.Highwater, "tiered", "rebuild", "--dry-run", "--config", c.Nodes[0].Config(), server).CombinedOutput()
	for line := range strings.Lines(string(out)) {
		if _, args, ok := strings.Cut(line, "leader-election $CONNECT"); ok {
			_ = peer.Tool(peer.Highwater, "leader-election", append(strings.Fields(args), server)...).Run() // the next round tells
		}
	}
	return bytes.Contains(out, []byte("Plan:"))
}

// replaceLogDirs gives each node an empty log directory. The old one keeps only the metadata.
func (c *cluster) replaceLogDirs() {
	for _, pattern := range []string{"a-0", "__remote_log_metadata-*", "__transaction_state-*", "*checkpoint", ".kafka_cleanshutdown"} {
		c.remove(pattern)
	}
	for _, n := range c.Nodes {
		c.Configure(n, "metadata.log.dir="+n.Data(), "log.dirs="+n.Data()+"-new")
		meta, err := os.ReadFile(n.Data() + "/meta.properties")
		must.Succeed(c.t, err)
		must.Succeed(c.t, os.Mkdir(n.Data()+"-new", 0o755))
		must.Succeed(c.t, os.WriteFile(n.Data()+"-new/meta.properties", regexp.MustCompile(`directory.id=.*`).ReplaceAll(meta, nil), 0o644))
	}
}
