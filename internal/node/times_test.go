package node_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// exchange sends a request to a node, in the version set in the request, and decodes the response.
func exchange[T kmsg.Response](t *testing.T, n *node.Node, req kmsg.Request, into T) T {
	t.Helper()
	c := frames(t, n.Addr("PLAINTEXT"), req)
	defer c.Close()
	_, body, err := read(c)
	if err != nil {
		t.Fatal(err)
	}
	into.SetVersion(req.GetVersion())
	if into.IsFlexible() {
		body = body[1:] // the header's tagged fields
	}
	if err := schema.ReadResponse(into, body); err != nil {
		t.Fatal(err)
	}
	return into
}

// listed returns the ListOffsets response for a timestamp.
func listed(t *testing.T, n *node.Node, version int16, topic string, partition int32, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = version, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: timestamp}}}}
	return exchange(t, n, req, kmsg.NewPtrListOffsetsResponse()).Topics[0].Partitions[0]
}

// fetchFrom fetches from one partition without waiting and returns the response.
func fetchFrom(t *testing.T, n *node.Node, topic string, partition int32, offset int64) kmsg.FetchResponseTopicPartition {
	t.Helper()
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes, req.SessionEpoch, req.ReplicaID = 11, 50<<20, -1, -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 1<<20
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return exchange(t, n, req, kmsg.NewPtrFetchResponse()).Topics[0].Partitions[0]
}

// TestOffsetsByTime looks up records by timestamp. The result should not depend on batches, codecs
// and segments, and should be the same after a restart and after a power failure.
func TestOffsetsByTime(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := inMemory(t)
	for _, dir := range []string{"/", "/m", "/m/a", "/m/b"} { // formatting doesn't sync these
		if err := fsys.SyncDir(dir); err != nil {
			t.Fatal(err)
		}
	}
	n := startOn(t, c, fsys)
	cl := client(t, n)
	adm := kadm.NewClient(cl)
	value := func(s string) *string { return &s }
	// A record starts a new segment if it is an hour newer than the segment's first record.
	if _, err := adm.CreateTopic(ctx, 20, 1, map[string]*string{"flush.messages": value("1"), "segment.ms": value("3600000"), "retention.ms": value("-1")}, "t"); err != nil {
		t.Fatal(err)
	}
	if _, err := adm.CreateTopic(ctx, 1, 1, map[string]*string{"flush.messages": value("1"), "message.timestamp.type": value("LogAppendTime")}, "appended"); err != nil {
		t.Fatal(err)
	}
	begin := time.Now().Add(-100 * time.Hour).Truncate(time.Hour).UnixMilli()
	at := func(hours int64) int64 { return begin + hours*3_600_000 }
	produce := func(topic string, partition int32, kind codec.Type, hours ...int64) {
		t.Helper()
		o := recordtest.Plain()
		o.Codec = kind
		b := record.NewBuilder(o)
		for _, h := range hours {
			b.Append(at(h), nil, []byte("v"))
		}
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		req := kmsg.NewPtrProduceRequest()
		req.Version, req.Acks, req.TimeoutMillis = 9, -1, 10_000
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}}}
		wait.Until(t, "a leader", func() bool {
			got := exchange(t, n, req, kmsg.NewPtrProduceResponse()).Topics[0].Partitions[0].ErrorCode
			if got != 0 && got != kerr.UnknownTopicOrPartition.Code && got != kerr.NotLeaderOrFollower.Code {
				t.Fatalf("produce: %v", kerr.ForCode(got))
			}
			return got == 0
		})
	}
	const single, together, disordered, disorderedTogether, close, alone, empty, codecs = 0, 1, 2, 3, 4, 5, 6, 7
	for _, h := range []int64{2, 4, 6, 8} {
		produce("t", single, codec.None, h)
	}
	for _, h := range []int64{8, 2, 6, 4} {
		produce("t", disordered, codec.None, h)
	}
	produce("t", together, codec.Gzip, 2, 4, 6, 8)
	produce("t", disorderedTogether, codec.Gzip, 8, 2, 6, 4)
	for _, h := range []int64{10, 30, 20} {
		produce("t", alone, codec.None, h)
	}
	kinds := []codec.Type{codec.None, codec.Gzip, codec.Snappy, codec.LZ4, codec.Zstd}
	for i, kind := range kinds {
		produce("t", codecs+int32(i), kind, 10, 30, 20)
	}
	produce("appended", 0, codec.None, 10, 30, 20)

	check := func(when string) {
		t.Helper()
		f := func(partition int32, timestamp, offset, found int64) {
			t.Helper()
			if got := listed(t, n, 7, "t", partition, timestamp); got.ErrorCode != 0 || got.Offset != offset || got.Timestamp != found {
				t.Errorf("%s, partition %d, time %d: %+v, want offset %d with time %d", when, partition, (timestamp-begin)/3_600_000, got, offset, found)
			}
		}
		for _, p := range []int32{single, together} {
			for h, offset := range map[int64]int64{1: 0, 2: 0, 3: 1, 4: 1, 5: 2, 6: 2, 7: 3, 8: 3} {
				f(p, at(h), offset, at((h+1)/2*2))
			}
			f(p, -3, 3, at(8))
		}
		for _, p := range []int32{disordered, disorderedTogether} {
			f(p, at(1), 0, at(8))
			f(p, at(5), 0, at(8))
			f(p, -3, 0, at(8))
		}
		for _, p := range []int32{single, together, disordered, disorderedTogether, empty} {
			f(p, at(9), -1, -1)
		}
		f(alone, -3, 1, at(30))
		for i := range kinds {
			f(codecs+int32(i), -3, 1, at(30))
			f(codecs+int32(i), at(11), 1, at(30))
		}
		f(empty, -3, -1, -1)
		if got := listed(t, n, 7, "appended", 0, -3); got.ErrorCode != 0 || got.Offset != 0 || got.Timestamp < at(99) {
			t.Errorf("%s, with LogAppendTime: %+v", when, got)
		}
		if got := listed(t, n, 6, "t", alone, -3); got.ErrorCode != kerr.UnsupportedVersion.Code {
			t.Errorf("%s, version 6: %+v", when, got)
		}
	}
	check("at first")
	cl.Close()
	stop(t, n)
	n = startOn(t, c, fsys)
	check("after a restart")
	crashed := fsys.Crash(rand.New(rand.NewPCG(1, 2)))
	if err := n.Stop(ctx); err == nil {
		t.Error("the node did not notice that the power was cut")
	}
	n = startOn(t, c, crashed)
	defer func() { stop(t, n) }()
	check("after a power cut")
}

// TestExpiredPartition checks a partition's responses after retention has removed all its records.
func TestExpiredPartition(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := inMemory(t, "log.retention.check.interval.ms=20")
	n := startOn(t, c, fsys)
	defer func() { stop(t, n) }()
	cl := client(t, n, kgo.MetadataMinAge(10*time.Millisecond))
	defer cl.Close()
	value := func(s string) *string { return &s }
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": value("1000"), "segment.ms": value("1000"), "file.delete.delay.ms": value("0")}, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, n)
	for i := range 10 {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: fmt.Append(nil, i), Timestamp: time.Now().Add(-time.Hour)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	wait.Until(t, "retention", func() bool { return listed(t, n, 7, "t", 0, -2).Offset == 10 })
	for _, when := range []string{"at first", "after a restart"} {
		if first, end := listed(t, n, 7, "t", 0, -2), listed(t, n, 7, "t", 0, -1); first.Offset != 10 || end.Offset != 10 {
			t.Errorf("%s: the log has %d to %d", when, first.Offset, end.Offset)
		}
		if p := fetchFrom(t, n, "t", 0, 10); p.ErrorCode != 0 || len(p.RecordBatches) != 0 || p.HighWatermark != 10 || p.LogStartOffset != 10 {
			t.Errorf("%s, fetch from the end: %+v", when, p)
		}
		if p := fetchFrom(t, n, "t", 0, 9); p.ErrorCode != kerr.OffsetOutOfRange.Code {
			t.Errorf("%s, fetch below the start: %+v", when, p)
		}
		if when == "at first" {
			stop(t, n)
			n = startOn(t, c, fsys)
		}
	}
}

func TestListOffsetsTellsRepairOfCompaction(t *testing.T) {
	t.Parallel()
	c, fsys := inMemory(t)
	n := startOn(t, c, fsys)
	defer stop(t, n)
	for _, policy := range []string{"compact", "delete"} {
		if _, err := kadm.NewClient(client(t, n)).CreateTopic(patient(t), 1, 1, map[string]*string{"cleanup.policy": &policy}, policy); err != nil {
			t.Fatal(err)
		}
		settle(t, n)
		for _, id := range []int32{-1, extension.RepairReplicaID} {
			req := &kmsg.ListOffsetsRequest{Version: 9, ReplicaID: id, Topics: []kmsg.ListOffsetsRequestTopic{{
				Topic: policy, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}},
			}}}
			p := exchange(t, n, req, kmsg.NewPtrListOffsetsResponse()).Topics[0].Partitions[0]
			must(t, p.ErrorCode)
			if got := extension.CompactedLog.IsSet(&p.UnknownTags); got != (policy == "compact" && id != -1) {
				t.Errorf("cleanup.policy=%s, replica id %d: compacted: %t", policy, id, got)
			}
		}
	}
}

func TestListOffsetsNamesAbortsForRepair(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := inMemory(t, "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1")
	n := startOn(t, c, fsys)
	defer stop(t, n)
	cl := client(t, n, kgo.TransactionalID("id"))
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, n)
	for range 3 { // the third can begin only once the markers at offsets 1 and 3 exist
		err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(), cl.EndTransaction(ctx, kgo.TryAbort))
		if err != nil {
			t.Fatal(err)
		}
	}
	f := func(replicaID int32, first, end int64, want string) {
		t.Helper()
		asked := []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}}
		extension.ListedAborts.SetJSON(&asked[0].UnknownTags, repair.Span{First: first, End: end})
		req := &kmsg.ListOffsetsRequest{Version: 9, ReplicaID: replicaID, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: asked}}}
		p := exchange(t, n, req, kmsg.NewPtrListOffsetsResponse()).Topics[0].Partitions[0]
		must(t, p.ErrorCode)
		if got := extension.ListedAborts.Get(&p.UnknownTags); string(got) != want {
			t.Errorf("replica id %d, offsets from %d to %d: got %q, want %q", replicaID, first, end, got, want)
		}
	}
	f(extension.RepairReplicaID, 3, 6, `[{"Producer":0,"First":2,"Marker":3,"Epoch":0}]`)
	f(extension.RepairReplicaID, 0, 1, `[{"Producer":0,"First":0,"Marker":1,"Epoch":0}]`)
	f(extension.RepairReplicaID, 1<<62, -9, "null")
	f(-1, 3, 4, "")
}
