package node_test

import (
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// No file can be opened until the node has tried more often than closing idle files explains.
func TestDescriptorsRunOut(t *testing.T) {
	t.Parallel()
	c, fsys := inMemory(t)
	n := startOn(t, c, fsys)
	cl := client(t, n)
	refusals := 0
	fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpOpen || op.Kind == memfs.OpCreate || op.Kind == memfs.OpSyncDir {
			refusals++
			if refusals%8 != 0 {
				return vfs.ErrNoDescriptors
			}
		}
		return nil
	})
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}
	if a, err := create.RequestWith(t.Context(), cl); err != nil || a.Topics[0].ErrorCode != 0 {
		t.Fatal(a, err)
	}
	done := make(chan error, 1)
	cl.Produce(t.Context(), &kgo.Record{Topic: "t", Value: []byte(strings.Repeat("v", 100))}, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-n.Failed():
		t.Fatalf("the node has failed: %v", err)
	case err := <-done:
		if err != nil {
			t.Fatal(err)
		}
	}
	stop(t, n)
}

// withMetadataDir is like inMemory, but the metadata log has a directory of its own.
func withMetadataDir(t *testing.T, more ...string) (*config.Broker, *memfs.FS) {
	t.Helper()
	c, fsys := inMemory(t, append(more, "metadata.log.dir=/m/meta")...)
	meta, err := logfile.ReadMeta(fsys, "/m/b")
	meta.DirectoryID = kafka.UUID{0: 99}
	if err := errors.Join(err, fsys.MkdirAll("/m/meta"), logfile.WriteMeta(fsys, "/m/meta", meta)); err != nil {
		t.Fatal(err)
	}
	return c, fsys
}

// Both log directories run out of space at once. One goes offline, and the last one waits.
func TestLastLogDirWaitsForSpace(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := withMetadataDir(t, "replica.high.watermark.checkpoint.interval.ms=20", "highwater.log.dir.reserve.bytes=0")
	n := startOn(t, c, fsys)
	cl := client(t, n, kgo.MetadataMinAge(10*time.Millisecond))
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 2, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, n)
	write := func() {
		t.Helper()
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t", Partition: 1}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write()
	var a, b atomic.Int64 // attempts; there are 20 in a second
	fsys.SetFault(func(op memfs.Op) error {
		for dir, attempts := range map[string]*atomic.Int64{"/m/a/": &a, "/m/b/": &b} {
			if op.Kind == memfs.OpWrite && strings.HasPrefix(op.Name, dir+"replication-offset-checkpoint") {
				attempts.Add(1)
				return &fs.PathError{Op: "write", Path: op.Name, Err: vfs.ErrNoSpace}
			}
		}
		return nil
	})
	write()
	wait.Until(t, "a wait of more than 3 s", func() bool {
		if len(n.Failed()) > 0 {
			t.Fatalf("the node has failed: %v", <-n.Failed())
		}
		return min(a.Load(), b.Load()) > 60 && max(a.Load(), b.Load()) > 80
	})
	if _, offline := placed(t, ctx, cl); len(offline) != 1 {
		t.Errorf("offline directories: %v", offline)
	}
	fsys.SetFault(nil)
	_ = n.Stop(ctx) // it may report the offline directory
}

// A producer's append and an offset commit hang, and hold the locks of their replicas and logs.
func TestHangingDiskIsObservable(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := withMetadataDir(t, withHTTP, "log.dirs=/m/b", "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1")
	disk := &hangingFS{FS: fsys, dir: "/m/b/", released: make(chan struct{})}
	n := startOn(t, c, disk)
	defer stop(t, n)
	defer close(disk.released)
	cl, adm := client(t, n), kadm.NewClient(client(t, n))
	if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 1, -1)
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a commit", func() bool { return adm.CommitAllOffsets(ctx, "g", offsets) == nil })
	disk.hangs.Store(true)
	cl.Produce(ctx, &kgo.Record{Topic: "t"}, nil)
	go func() { _ = adm.CommitAllOffsets(ctx, "g", offsets) }() // it only has to hang
	wait.Until(t, "the writes", func() bool { return disk.segments.Load() == 2 })

	if where, _ := placed(t, ctx, client(t, n)); len(where["t-0"]) != 1 {
		t.Errorf("DescribeLogDirs has %v", where)
	}
	for range 2 { // the second finds the first one's call still waiting
		scraped := make(chan string, 1)
		go func() { scraped <- scrape(n) }()
		select {
		case s := <-scraped:
			if got := values(s, "_leadercount") + "," + values(s, `_insyncreplicascount{topic="t"`) + "," + values(s, `highwater_disk_impaired{directory="/m/b"`); got != "2,1,0" {
				t.Errorf("leaders, replicas in sync, impaired: %s", got)
			}
		case <-ctx.Done():
			t.Fatal("the scrape hangs")
		}
	}
}
