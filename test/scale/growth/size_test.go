//go:build integration

package growth

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	partitions  = flag.Int("partitions", 1000, "the size of TestPartitions; a multiple of 1,000")
	connections = flag.Int("connections", 100, "the size of TestConnections")
	watch       = flag.Duration("watch", 2*time.Second, "how long these tests measure CPU time")
)

// compare measures at a size and at a tenth of it. Times depend on the machine, so a reader judges
// the ratios.
func compare(t *testing.T, size int, measure func(*testing.T, int) figures) {
	var small, large figures
	if t.Run("tenth", func(t *testing.T) { small = measure(t, size/10) }) && t.Run("whole", func(t *testing.T) { large = measure(t, size) }) {
		for _, name := range slices.Sorted(maps.Keys(small)) {
			t.Logf("%-36s %9.2f %9.2f   %.1f times", name, small[name], large[name], large[name]/small[name])
		}
	}
}

const perTopic = 100

// TestPartitions gives three nodes a replica of each partition, and each partition a record.
func TestPartitions(t *testing.T) {
	compare(t, *partitions, func(t *testing.T, size int) figures {
		c, f := start(t, 3, "min.insync.replicas=2"), figures{}
		step := func(name string, do func()) {
			begun := time.Now()
			do()
			f[name+", s"] = time.Since(begun).Seconds()
			t.Logf("%s: %.2f s", name, f[name+", s"])
		}
		step("create", func() { c.createMany(size, 3) })
		step("first write to each", func() { c.writeAll(size, 3) })
		step("second write to each", func() { c.writeAll(size, 3) })
		<-time.After(*watch) // new files are synced, and memory goes back
		one, three := c.Nodes[0], c.Nodes[2]
		before, _ := c.usage(one)
		<-time.After(*watch)
		after, memory := c.usage(one)
		f["idle CPU, % of a core"], f["memory, MB"] = (after-before)/watch.Seconds()*100, memory
		c.saveProfiles(fmt.Sprint("partitions-", size))
		step("kill until new leaders", func() { c.Kill(three); c.awaitISRs(size, 2) })
		step("write to each after it", func() { c.writeAll(size, 2) })
		step("start after a kill", func() { c.Start(three) })
		step("then until in sync", func() { c.awaitISRs(size, 3) })
		step("clean stop", func() { c.Stop(three) })
		step("start after a clean stop", func() { c.Start(three) })
		c.writeAll(size, 3)
		return f
	})
}

// TestQuietPartitions gives each partition of one node a record, and then only watches. With -watch
// 1m, it measures the two intervals that begin with the first periodic sync.
func TestQuietPartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("it only measures; make size runs it")
	}
	compare(t, *partitions, func(t *testing.T, size int) figures {
		c := start(t, 1)
		c.createMany(size, 1)
		c.writeAll(size, 1)
		<-time.After(*watch)
		before, _ := c.usage(c.Nodes[0])
		<-time.After(2 * *watch)
		after, memory := c.usage(c.Nodes[0])
		c.saveProfiles(fmt.Sprint("quiet-", size))
		return figures{"CPU, % of a core": (after - before) / (2 * watch.Seconds()) * 100, "memory, MB": memory}
	})
}

func (c *cluster) createMany(partitions int, replicas int16) {
	var topics []kmsg.CreateTopicsRequestTopic
	for i := range partitions / perTopic {
		topics = append(topics, peer.NewTopic(fmt.Sprint("t", i), perTopic, replicas))
	}
	for some := range slices.Chunk(topics, 10) {
		must.Succeed(c.t, c.create(some...))
		c.Settle()
	}
}

// awaitISRs waits until each partition has a leader and so many replicas in sync.
func (c *cluster) awaitISRs(size, inSync int) (resp *kmsg.MetadataResponse) {
	c.t.Helper()
	wait.For(c.t, fmt.Sprint("ISRs of ", inSync), func() (err error) {
		if resp, err = kmsg.NewPtrMetadataRequest().RequestWith(c.t.Context(), c.admin.SeedBrokers()[0]); err != nil {
			return err
		}
		left := size
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.Leader > 0 && len(p.ISR) == inSync {
					left--
				}
			}
		}
		if left > 0 {
			<-time.After(time.Duration(size) * 2 * time.Microsecond) // the answers are large
			return fmt.Errorf("%d partitions are left", left)
		}
		return nil
	})
	return resp
}

// writeAll appends a record to each partition, with acks=all. Leaders may move meanwhile.
func (c *cluster) writeAll(size, inSync int) {
	c.t.Helper()
	for topics := range slices.Chunk(c.awaitISRs(size, inSync).Topics, 30) {
		refresh := kmsg.NewPtrMetadataRequest()
		for _, t := range topics {
			refresh.Topics = append(refresh.Topics, kmsg.MetadataRequestTopic{Topic: t.Topic})
		}
		wait.For(c.t, "writes", func() error {
			resp, err := refresh.RequestWith(c.t.Context(), c.admin.SeedBrokers()[0])
			for _, n := range c.Live() {
				if err == nil {
					err = writeTo(n, resp.Topics)
				}
			}
			return err
		})
	}
}

// writeTo appends a record to the partitions that a node leads.
func writeTo(n peer.Node, topics []kmsg.MetadataResponseTopic) error {
	var led []kmsg.ProduceRequestTopic
	for _, t := range topics {
		out := kmsg.ProduceRequestTopic{Topic: *t.Topic}
		for _, p := range t.Partitions {
			if int(p.Leader) == n.ID() {
				out.Partitions = append(out.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: batch()})
			}
		}
		led = append(led, out)
	}
	conn, err := net.Dial("tcp", n.Addr())
	if err != nil {
		return err
	}
	defer conn.Close()
	return produce(conn, led...)
}

// batch has one record of 50 bytes.
var batch = sync.OnceValue(func() []byte { return batchOf(50) })

func batchOf(bytes int) []byte {
	r, now := kmsg.Record{Value: make([]byte, bytes)}, time.Now().UnixMilli()
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	b := (&kmsg.RecordBatch{Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: 1, Records: r.AppendTo(nil)}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// call sends a request of a version without tagged fields.
func call(conn net.Conn, req kmsg.Request, resp kmsg.Response) error {
	var size uint32
	err := conn.SetDeadline(time.Now().Add(wait.Patience))
	_, sendErr := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	if err := errors.Join(err, sendErr, binary.Read(conn, binary.BigEndian, &size)); err != nil {
		return err
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(conn, body); err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	return resp.ReadFrom(body[4:])
}

func produce(conn net.Conn, topics ...kmsg.ProduceRequestTopic) error {
	var resp kmsg.ProduceResponse
	err := call(conn, &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 30_000, Topics: topics}, &resp)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return fmt.Errorf("%s-%d: %w", t.Topic, p.Partition, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
	return err
}

// TestConnections has five producers and five waiting consumers for each partition of one node.
// Each connection begins with a large write, and the node has memory for a quarter of these. Later
// it makes about one request in a second.
func TestConnections(t *testing.T) {
	for _, protocol := range []string{"PLAINTEXT", "SASL_SSL"} {
		t.Run(protocol, func(t *testing.T) { testConnections(t, protocol) })
	}
}

func testConnections(t *testing.T, protocol string) {
	compare(t, *connections, func(t *testing.T, size int) figures {
		c := startSecured(t, protocol, size*largeShare/4)
		node, count := c.Nodes[0], size/10
		must.Succeed(t, c.create(peer.NewTopic("t", int32(count), 1)))
		c.writeAll(count+1, 1)
		conns, begun := make([]net.Conn, size), time.Now()
		for i := range conns {
			conns[i] = c.dial()
		}
		f := figures{"connect, s": time.Since(begun).Seconds()}
		for _, conn := range conns {
			must.Succeed(t, produce(conn, large()))
		}
		before, _ := c.usage(node)
		<-time.After(*watch)
		after, memory := c.usage(node)
		f["idle CPU, % of a core"], f["idle memory, MB"] = (after-before)/watch.Seconds()*100, memory

		ctx, stop := context.WithTimeout(t.Context(), *watch)
		defer stop()
		var clients sync.WaitGroup
		var requests atomic.Int64
		latencies := make([][]float64, size)
		for i, conn := range conns {
			partition, offset := int32(i/2%count), int64(0)
			clients.Go(func() {
				<-time.After(time.Second * time.Duration(i) / time.Duration(size))
				every(ctx, time.Second, func() {
					var err error
					begun := time.Now()
					if i%2 == 0 {
						err = produce(conn, kmsg.ProduceRequestTopic{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch()}}})
						latencies[i] = append(latencies[i], time.Since(begun).Seconds()*1000)
					} else {
						offset, err = fetch(conn, partition, offset)
					}
					requests.Add(1)
					if err != nil && ctx.Err() == nil {
						stop()
						t.Error(err)
					}
				})
			})
		}
		<-ctx.Done()
		busy, memory := c.usage(node)
		c.saveProfiles(fmt.Sprint("connections-", protocol, "-", size))
		clients.Wait()
		f["requests per second"], f["busy CPU, % of a core"], f["busy memory, MB"] = float64(requests.Load())/watch.Seconds(), (busy-after)/watch.Seconds()*100, memory
		f["p99 of a write, ms"] = quantile(slices.Concat(latencies...), 0.99)
		if metrics, _ := c.scrape(node); metrics["highwater_request_memory_waits_total"] > 0 {
			t.Error("requests have waited for the memory of idle connections")
		}
		return f
	})
}

// fetch waits for six records, and returns the next offset.
func fetch(conn net.Conn, partition int32, offset int64) (int64, error) {
	req, p, resp := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition(), kmsg.FetchResponse{}
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 1<<20
	req.Version, req.MinBytes, req.MaxWaitMillis = 11, int32(6*len(batch())), 2000
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if err := call(conn, req, &resp); err != nil {
		return 0, err
	}
	got := resp.Topics[0].Partitions[0]
	return offset + int64(len(got.RecordBatches)/len(batch())), kerr.ErrorForCode(got.ErrorCode)
}
