package node_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/storeconf"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// tieredTopic is a node with the tiered topic t. Each record has a segment of its own.
type tieredTopic struct {
	*testing.T
	tiered.Store
	node     *node.Node
	stop     func()
	cl       *kgo.Client
	disk     *memfs.FS
	log      *logLines
	objects  string       // a pattern
	slow     sync.RWMutex // reads of the store wait for it
	failures atomic.Int64 // so many reads fail
}

func (t *tieredTopic) Read(ctx context.Context, s *tiered.Segment, position int64, into []byte) error {
	if t.failures.Add(-1) >= 0 {
		return errors.New("connection refused")
	}
	<-time.After(2 * time.Millisecond) // no real store answers within the same millisecond
	t.slow.RLock()
	defer t.slow.RUnlock()
	return t.Store.Read(ctx, s, position, into)
}

func startTiered(t *testing.T, more ...string) *tieredTopic {
	t.Parallel()
	const plugIn, catalog = "io.aiven.kafka.tieredstorage.", "rlmm.config.remote.log.metadata.topic."
	root := t.TempDir()
	if err := os.Mkdir(root+"/.highwater", 0o777); err != nil {
		t.Fatal(err)
	}
	c, disk := inMemory(t, append([]string{withHTTP, "log.dirs=/m/a", "remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=50",
		"remote.log.storage.manager.class.name=" + plugIn + "RemoteStorageManager", "rsm.config.chunk.size=65536", "rsm.config.storage.root=" + root,
		"rsm.config.storage.backend.class=" + plugIn + "storage.filesystem.FileSystemStorage", catalog + "num.partitions=2", catalog + "replication.factor=1",
		"remote.fetch.max.wait.ms=20", "controller.quorum.fetch.timeout.ms=200", "log.segment.bytes=1048576"}, more...)...)
	w := &tieredTopic{T: t, disk: disk, log: &logLines{t: t}, objects: root + "/t-*/0/*.log"}
	var err error
	if w.Store, err = storeconf.Open(c, budget.Budgets{}); err != nil {
		t.Fatal(err)
	}
	w.start(c)
	createOn(t, w.cl, 1)
	w.set("remote.storage.enable=true")
	return w
}

func (t *tieredTopic) start(c *config.Broker) {
	small := budget.Machine{Memory: 512 << 20, Cores: 2} // the tests fill its budgets
	n, err := node.Start(patient(t.T), node.Options{Config: c, FS: t.disk, Log: slog.New(slog.NewTextHandler(t.log, nil)), RemoteStore: t, Machine: small})
	if err != nil {
		t.Fatal(err)
	}
	t.node, t.stop = n, sync.OnceFunc(func() { stop(t.T, n) })
	t.Cleanup(t.stop)
	t.cl = client(t.T, n, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(20*time.Millisecond), kgo.UnknownTopicRetries(-1))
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
	w.set("retention.ms=-1") // files in memory look very old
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

// A leader can't wait for a catalogue that too few brokers can't create.
func TestTieredWritesWithoutCatalog(t *testing.T) {
	w := startTiered(t, "rlmm.config.remote.log.metadata.topic.replication.factor=3")
	w.write(1, time.Now())
	w.stop()
	w.start(w.node.Config())
	w.write(1, time.Now())
	w.awaitRecord(1)
}

func TestRemoteDeletionsOff(t *testing.T) {
	w := startTiered(t, "highwater.remote.deletions.enable=false")
	w.set("retention.ms=-1")
	w.write(3, time.Now())
	w.awaitOffset(replica.LatestTieredTimestamp, 1)
	w.set("retention.bytes=1500000")
	for end := int64(4); end < 8; end++ { // these rounds would have deleted the first objects
		w.write(1, time.Now())
		w.awaitOffset(replica.LatestTieredTimestamp, end-2)
		w.awaitOffset(replica.EarliestTimestamp, end-3)
	}
	w.awaitObjects(6)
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
	checkTieredMetrics(t, w.node)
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

var oneShareCoordinator = []string{"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
	"share.coordinator.state.topic.replication.factor=1", "group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=100"}

func TestShareGroupReadsRemoteRecords(t *testing.T) {
	w := startTiered(t, oneShareCoordinator...)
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
	for _, part := range []string{`_totalsharefetchrequests_total{topic="t"}`, "_share_group_rebalance_count", `share_coordinator_metrics_num_partitions{state="active"}`} {
		wait.Until(t, part, func() bool { return largest(scrape(w.node), part) > 0 })
	}
}

// Only a member whose record has left the disk since it got it makes the broker download one.
func TestDeadLetterWaitsForTheStore(t *testing.T) {
	w := startTiered(t, append([]string{"errors.deadletterqueue.auto.create.topics.enable=true"}, oneShareCoordinator...)...)
	w.write(1, time.Now())
	alter(t, w.cl, kmsg.ConfigResourceTypeGroupConfig, "g", false, "errors.deadletterqueue.topic.name=dlq.t", "errors.deadletterqueue.copy.record.enable=true", "share.auto.offset.reset=earliest")
	ctx, member := patient(t), client(t, w.node, kgo.ShareGroup("g"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(200*time.Millisecond))
	var got []*kgo.Record
	wait.Until(t, "a record", func() bool { got = member.PollFetches(ctx).Records(); return len(got) > 0 })
	w.set("local.retention.ms=1")
	w.awaitOffset(replica.EarliestLocalTimestamp, 1)
	w.failures.Store(3)
	got[0].Ack(kgo.AckReject)
	if err := member.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a dead letter", func() bool {
		letter, _ := fetchOnce(t, w.cl, 1, fetched{T: "dlq.t", MaxBytes: 1 << 20})
		return letter.Bytes > 600_000
	})
}

// The only replica loses two segments. The uploaded one returns, and the other is given up.
func TestMissingSegmentComesFromTheStore(t *testing.T) {
	w := startTiered(t)
	w.set("retention.ms=-1", "remote.copy.lag.ms=-1", "remote.copy.lag.bytes=1500000")
	w.write(4, time.Now())
	w.awaitOffset(replica.LatestTieredTimestamp, 0)
	w.stop()
	if err := errors.Join(w.disk.Remove("/m/a/t-0/00000000000000000000.log"), w.disk.Remove("/m/a/t-0/00000000000000000002.log")); err != nil {
		t.Fatal(err)
	}
	w.start(w.node.Config())
	wait.Until(t, "a repair", func() bool {
		return w.log.count("repaired damaged records") == 1 && w.log.count("readers skip them") == 1
	})
	w.awaitRecord(0)
}

func TestCatalogIsProtected(t *testing.T) {
	w, name := startTiered(t), kafka.RemoteLogMetadata
	w.write(2, time.Now())
	w.awaitOffset(replica.LatestTieredTimestamp, 0)
	remove := func() int16 {
		return ask[*kmsg.DeleteTopicsResponse](t, w.cl, &kmsg.DeleteTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}}).Topics[0].ErrorCode
	}
	grow := &kmsg.CreatePartitionsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 3}}}
	trim := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}}
	got := []int16{remove(), ask[*kmsg.CreatePartitionsResponse](t, w.cl, grow).Topics[0].ErrorCode, ask[*kmsg.DeleteRecordsResponse](t, w.cl, trim).Topics[0].Partitions[0].ErrorCode}
	w.set("remote.storage.enable=false", "remote.log.delete.on.disable=true")
	got = append(got, remove())
	if !slices.Equal(got, []int16{kerr.PolicyViolation.Code, kerr.InvalidPartitions.Code, kerr.PolicyViolation.Code, 0}) {
		t.Errorf("errors %v", got)
	}
}

func TestCatalogNeedsNoMoreReplicasThanItHas(t *testing.T) {
	w := startTiered(t)
	wait.Equal(t, "1/1", func() string { // set on the topic
		return strings.Fields(describe(t, w.cl, kmsg.ConfigResourceTypeTopic, kafka.RemoteLogMetadata, "min.insync.replicas"))[0]
	})
}
