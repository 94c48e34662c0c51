package node_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func cacheIn(dir string) []string {
	const prefix = "rsm.config.fetch.chunk.cache."
	return []string{prefix + "class=io.aiven.kafka.tieredstorage.fetch.cache.DiskChunkCache", prefix + "path=" + dir}
}

// pauseInFetch fetches offset 0, and reads only the length of the response. resume reads the rest.
func (t *tieredTopic) pauseInFetch(maxBytes int32) (resume func() record.Batch) {
	check := func(_ int, err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := net.Dial("tcp", t.cl.OptValue(kgo.SeedBrokers).([]string)[0])
	check(0, err)
	t.Cleanup(func() { c.Close() })
	check(0, c.SetDeadline(time.Now().Add(wait.Patience)))
	req := &kmsg.FetchRequest{Version: 6, ReplicaID: -1, MaxBytes: maxBytes, Topics: []kmsg.FetchRequestTopic{
		{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: maxBytes}}},
	}}
	for {
		var size int32
		check(c.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, 1)))
		check(0, binary.Read(c, binary.BigEndian, &size))
		resume = func() record.Batch {
			body, resp := make([]byte, size), kmsg.FetchResponse{Version: req.Version}
			check(io.ReadFull(c, body))
			check(0, resp.ReadFrom(body[4:]))
			return resp.Topics[0].Partitions[0].RecordBatches
		}
		if size > 1000 {
			return resume
		}
		resume() // the download has outlasted the fetch
	}
}

func TestPausedConsumersOfRemoteRecords(t *testing.T) {
	w := startTiered(t, append(cacheIn("/m"), "socket.send.buffer.bytes=32768")...)
	w.set("local.retention.bytes=1")
	w.write(3, time.Now())
	w.awaitOffset(replica.EarliestLocalTimestamp, 2)
	var paused []func() record.Batch
	for i := range int32(70) {
		paused = append(paused, w.pauseInFetch(1<<20-i))
	}
	w.awaitRecord(1)
	w.awaitOffset(1, 0)
	for _, name := range []string{"remote_responses_disk_bytes", "remote_cache_disk_bytes"} {
		wait.Until(t, name, func() bool { return largest(scrape(w.node), name) > 0 })
	}
	for _, resume := range paused {
		if b := resume(); b.Check() != nil || b.BaseOffset() != 0 {
			t.Fatalf("offset %d: %v", b.BaseOffset(), b.Check())
		}
	}
	wait.Until(t, "the disk is free", func() bool { return largest(scrape(w.node), "remote_responses_disk_bytes") == 0 })
}

func TestMissingCacheDirectory(t *testing.T) {
	w := startTiered(t, cacheIn("/missing")...)
	w.set("local.retention.bytes=1")
	w.write(2, time.Now())
	w.awaitOffset(replica.EarliestLocalTimestamp, 1)
	w.awaitRecord(0)
	if w.log.count("could not use the directory of fetch.chunk.cache.path") == 0 {
		t.Error("no warning")
	}
}

// Each segment ends with a marker, which an old consumer must get past.
func TestOldFetchOfRemoteRecords(t *testing.T) {
	w := startTiered(t, "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1")
	w.set("local.retention.bytes=1")
	w.cl = client(t, w.node, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute), kgo.UnknownTopicRetries(-1))
	for i := range int64(3) {
		if err := w.cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		w.write(1, time.Now())
		if err := w.cl.EndTransaction(patient(t), kgo.TryCommit); err != nil {
			t.Fatal(err)
		}
		w.awaitOffset(replica.LatestTimestamp, 2*i+2)
	}
	w.awaitOffset(replica.EarliestLocalTimestamp, 4)
	for offset, want := range []int64{0, 2, 2, 4} {
		req := &kmsg.FetchRequest{Version: 2, ReplicaID: -1, Topics: []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: int64(offset), PartitionMaxBytes: 1 << 20}}},
		}}
		var b record.Batch
		wait.For(t, fmt.Sprint("a message from offset ", offset), func() error {
			resp := &kmsg.FetchResponse{Version: req.Version}
			if err := probe.Call(w.cl.OptValue(kgo.SeedBrokers).([]string)[0], req, resp); err != nil {
				return err
			}
			p := resp.Topics[0].Partitions[0]
			b = p.RecordBatches
			if len(b) == 0 {
				return fmt.Errorf("no records, and error %d", p.ErrorCode)
			}
			return nil
		})
		if b.Check() != nil || b.Magic() != 1 || b.BaseOffset() != want {
			t.Errorf("from offset %d: %.40x", offset, []byte(b))
		}
	}
}
