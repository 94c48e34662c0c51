package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storeconf"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs"
)

// tieredTopic is a node with the tiered topic t. Each record has a segment of its own.
type tieredTopic struct {
	*testing.T
	tiered.Store
	node    *node.Node
	cl      *kgo.Client
	disk    *vfs.Mem
	log     *logLines
	objects string       // a pattern
	slow    sync.RWMutex // reads of the store wait for it
}

func (t *tieredTopic) Read(ctx context.Context, s *tiered.Segment, position int64, into []byte) error {
	t.slow.RLock()
	defer t.slow.RUnlock()
	return t.Store.Read(ctx, s, position, into)
}

func startTiered(t *testing.T, more ...string) *tieredTopic {
	t.Parallel()
	const plugIn, catalog = "io.aiven.kafka.tieredstorage.", "rlmm.config.remote.log.metadata.topic."
	root := t.TempDir()
	c, disk := inMemory(t, append(more, withHTTP, "log.dirs=/m/a", "remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=50",
		"remote.log.storage.manager.class.name="+plugIn+"RemoteStorageManager", "rsm.config.chunk.size=65536", "rsm.config.storage.root="+root,
		"rsm.config.storage.backend.class="+plugIn+"storage.filesystem.FileSystemStorage", catalog+"num.partitions=2", catalog+"replication.factor=1",
		"remote.fetch.max.wait.ms=20", "controller.quorum.fetch.timeout.ms=200", "log.segment.bytes=1048576")...)
	w := &tieredTopic{T: t, disk: disk, log: &logLines{t: t}, objects: root + "/t-*/0/*.log"}
	var err error
	if w.Store, err = storeconf.Open(c); err == nil {
		w.node, err = node.Start(patient(t), node.Options{Config: c, FS: disk, Log: slog.New(slog.NewTextHandler(w.log, nil)), RemoteStore: w})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, w.node) })
	w.cl = client(t, w.node, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(20*time.Millisecond), kgo.UnknownTopicRetries(-1))
	createOn(t, w.cl, 1)
	w.set("remote.storage.enable=true")
	return w
}

func (t *tieredTopic) set(changes ...string) {
	if code := alter(t.T, t.cl, kmsg.ConfigResourceTypeTopic, "t", false, changes...); code != 0 {
		t.Fatalf("%v: error %d", changes, code)
	}
	for _, change := range changes {
		key, value, _ := strings.Cut(change, "=")
		wait.Until(t, change, func() bool {
			return strings.HasPrefix(describe(t.T, t.cl, kmsg.ConfigResourceTypeTopic, "t", key), value)
		})
	}
}

func (t *tieredTopic) write(n int, at time.Time) {
	for range n {
		if err := t.cl.ProduceSync(patient(t.T), &kgo.Record{Topic: "t", Value: make([]byte, 600_000), Timestamp: at}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func (t *tieredTopic) awaitOffset(at, want int64) {
	t.Helper()
	wait.Equal(t, want, func() int64 { return offsetAt(t.T, t.cl, 1, "t", at)[0] })
}

func (t *tieredTopic) awaitObjects(want int) {
	t.Helper()
	wait.Equal(t, want, func() int {
		names, _ := filepath.Glob(t.objects)
		return len(names)
	})
}

func (t *tieredTopic) fetch(offset int64) string {
	got, batches := fetchOnce(t.T, t.cl, 1, fetched{T: "t", Offset: offset, MaxBytes: 1 << 20})
	return fmt.Sprint(got.Error, " ", len(batches) == 1 && got.First == offset && batches[0].Check() == nil)
}

func (t *tieredTopic) awaitRecord(offset int64) {
	t.Helper()
	wait.Equal(t, "NONE true", func() string { return t.fetch(offset) })
}

// Kafka loses these records, and their date in the future would keep them on its disk.
func TestTieringOffAndOn(t *testing.T) {
	w := startTiered(t)
	w.write(3, time.Now().Add(30*time.Minute))
	w.awaitOffset(replica.LatestTieredTimestamp, 1)
	w.set("remote.storage.enable=false", "remote.log.delete.on.disable=true")
	w.awaitObjects(0)
	w.set("remote.storage.enable=true", "local.retention.ms=1")
	w.awaitOffset(replica.EarliestLocalTimestamp, 3)
	for offset := range int64(3) {
		w.awaitRecord(offset)
	}
	w.set("remote.storage.enable=false")
	w.awaitOffset(replica.EarliestTimestamp, 3)
	w.awaitObjects(0)
}

func TestSlowStoreAndQuotas(t *testing.T) {
	w := startTiered(t, "remote.log.manager.fetch.max.bytes.per.second=1", "remote.log.manager.fetch.quota.window.size.seconds=1000")
	w.set("local.retention.bytes=1")
	w.write(3, time.Now())
	w.awaitOffset(replica.EarliestLocalTimestamp, 2)
	w.slow.Lock()
	late, local := w.fetch(0), w.fetch(2)
	w.slow.Unlock()
	w.awaitRecord(0) // the quota allows no second download
	if throttled := w.fetch(1); late != "NONE false" || local != "NONE true" || throttled != "NONE false" {
		t.Error(late, local, throttled)
	}
	alter(t, w.cl, kmsg.ConfigResourceTypeBroker, "", false, "remote.log.manager.fetch.max.bytes.per.second=1000000000", "remote.log.manager.copy.max.bytes.per.second=1")
	w.awaitRecord(1)
	w.write(3, time.Now())
	wait.Until(t, "an upload is throttled", func() bool { return largest(scrape(w.node), "remote_copy_throttle_time_max") > 0 })
}

func TestCopyLag(t *testing.T) {
	w := startTiered(t)
	w.set("remote.copy.lag.ms=-1", "remote.copy.lag.bytes=1500000")
	w.write(4, time.Now())
	w.awaitOffset(replica.LatestTieredTimestamp, 0)
	wait.Equal(t, "2", func() string { return values(scrape(w.node), `remotecopylagsegments{topic="t"}`) })
}

// The only replica has two damaged segments. The uploaded one is repaired, and the other stays.
func TestTieredDamage(t *testing.T) {
	w := startTiered(t)
	w.write(2, time.Now())
	w.awaitOffset(replica.LatestTieredTimestamp, 0)
	for base := range 2 {
		if err := w.disk.FlipBit(fmt.Sprintf("/m/a/t-0/%020d.log", base), 8000); err != nil {
			t.Fatal(err)
		}
	}
	w.write(1, time.Now())
	wait.Until(t, "a repair", func() bool { return w.fetch(0) == "NONE true" && w.log.count("repaired damaged records") == 1 })
	w.set("local.retention.ms=1")
	w.awaitOffset(replica.EarliestLocalTimestamp, 1)
	wait.Until(t, "a refusal", func() bool { return w.log.count("could not upload segment") > 0 })
	w.awaitObjects(1)
}

func TestFullDiskGivesUpUploadedSegments(t *testing.T) {
	w := startTiered(t, "highwater.log.dir.reserve.bytes=1048576")
	w.disk.SetCapacity(12 << 20)
	w.write(22, time.Now())
	w.awaitRecord(0)
}

func TestShareGroupReadsRemoteRecords(t *testing.T) {
	w := startTiered(t, "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"share.coordinator.state.topic.replication.factor=1", "group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=100")
	w.set("local.retention.ms=1")
	w.write(1, time.Now().Add(-2*time.Hour))
	w.write(2, time.Now())
	w.awaitOffset(replica.EarliestLocalTimestamp, 3)
	alter(t, w.cl, kmsg.ConfigResourceTypeGroupConfig, "g", false, "share.auto.offset.reset=by_duration:PT1H")
	ctx, member := patient(t), client(t, w.node, kgo.ShareGroup("g"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(200*time.Millisecond))
	var got []int64
	for len(got) < 2 && ctx.Err() == nil {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, r.Offset) })
	}
	if !slices.Equal(got, []int64{1, 2}) {
		t.Errorf("offsets %v", got)
	}
}
