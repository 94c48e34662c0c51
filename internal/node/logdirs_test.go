package node_test

// These tests run a node with two log directories. Replicas move between the directories while
// clients write to them and the node restarts. One directory fails, at startup or later, while the
// other one continues to serve.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// placed returns each replica's directory according to DescribeLogDirs, and the offline
// directories. A "+" before a directory means that the replica is still being moved there.
func placed(t *testing.T, ctx context.Context, cl *kgo.Client) (where map[string][]string, offline []string) {
	t.Helper()
	// Without Broker(1), the client would drop errors.
	answer, err := cl.Broker(1).Request(ctx, kmsg.NewPtrDescribeLogDirsRequest())
	if err != nil {
		t.Fatal(err)
	}
	resp := answer.(*kmsg.DescribeLogDirsResponse)
	where = make(map[string][]string)
	for _, d := range resp.Dirs {
		if d.ErrorCode != 0 {
			offline = append(offline, filepath.Base(d.Dir))
			continue
		}
		if d.TotalBytes <= 0 || d.UsableBytes <= 0 {
			t.Errorf("%s: %d bytes, %d usable", d.Dir, d.TotalBytes, d.UsableBytes)
		}
		for _, topic := range d.Topics {
			for _, p := range topic.Partitions {
				name, dir := fmt.Sprintf("%s-%d", topic.Topic, p.Partition), filepath.Base(d.Dir)
				if p.IsFuture {
					dir = "+" + dir
				}
				where[name] = append(where[name], dir)
			}
		}
	}
	return where, offline
}

func alterDir(t *testing.T, ctx context.Context, cl *kgo.Client, topic string, partition int32, dir string) error {
	t.Helper()
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: []int32{partition}}}}}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		t.Fatal(err)
	}
	return fkerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func TestMoveBetweenLogDirs(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	top := t.TempDir()
	c := format(t, fmt.Sprintf("log.dirs=%s/a,%s/b", top, top))
	n := start(t, c)
	cl := client(t, n)
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(ctx, 4, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	var where map[string][]string
	wait.Until(t, "the partitions", func() bool { where, _ = placed(t, ctx, cl); return len(where) == 4 })
	count := map[string]int{}
	for p := range 4 {
		dirs := where[fmt.Sprintf("t-%d", p)]
		if len(dirs) != 1 {
			t.Fatalf("t-%d lies in %v", p, dirs)
		}
		count[dirs[0]]++
	}
	if count["a"] != 2 || count["b"] != 2 {
		t.Errorf("4 partitions over two directories: %v", count)
	}
	// The rate is low enough that the replica is still moving when the move is cancelled.
	rate := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "replica.alter.log.dirs.io.max.bytes.per.second", Value: kadm.StringPtr("10000")}}
	if _, err := adm.AlterBrokerConfigs(ctx, rate, 1); err != nil {
		t.Fatal(err)
	}
	records := 0
	produce := func(cl *kgo.Client, n int) {
		t.Helper()
		for range n {
			r := &kgo.Record{Topic: "t", Key: nil, Value: fmt.Appendf(nil, "%d %s", records, strings.Repeat("x", 1000))}
			if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
				t.Fatal(err)
			}
			records++
		}
	}
	produce(cl, 200)
	from := where["t-0"][0]
	to := map[string]string{"a": "b", "b": "a"}[from]
	if err := alterDir(t, ctx, cl, "t", 0, filepath.Join(top, "none")); !errors.Is(err, fkerr.LogDirNotFound) {
		t.Errorf("into a directory that isn't there: %v", err)
	}
	if err := alterDir(t, ctx, cl, "t", 0, filepath.Join(top, to)); err != nil {
		t.Fatal(err)
	}
	produce(cl, 20)
	want := []string{from, "+" + to}
	slices.SortFunc(want, func(a, b string) int { return strings.Compare(strings.TrimPrefix(a, "+"), strings.TrimPrefix(b, "+")) })
	if where, _ := placed(t, ctx, cl); !slices.Equal(where["t-0"], want) {
		t.Errorf("on its way t-0 lies in %v, want %v", where["t-0"], want)
	}
	cl.Close()
	stop(t, n)

	n = start(t, c)
	cl = client(t, n)
	adm = kadm.NewClient(cl)
	if where, _ := placed(t, ctx, cl); !slices.Equal(where["t-0"], want) {
		t.Errorf("after a restart t-0 lies in %v, want %v", where["t-0"], want)
	}
	rate = []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: rate[0].Name}}
	if _, err := adm.AlterBrokerConfigs(ctx, rate, 1); err != nil {
		t.Fatal(err)
	}
	produce(cl, 20)
	wait.Until(t, "t-0 to arrive", func() bool {
		where, _ := placed(t, ctx, cl)
		return slices.Equal(where["t-0"], []string{to})
	})
	produce(cl, 5)
	next := 0
	reader := client(t, n, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}}))
	for next < records {
		f := reader.PollFetches(ctx)
		if err := f.Err(); err != nil {
			t.Fatal(err)
		}
		f.EachRecord(func(r *kgo.Record) {
			if int(r.Offset) != next || !strings.HasPrefix(string(r.Value), fmt.Sprintf("%d x", next)) {
				t.Fatalf("offset %d has %.20s, want %d", r.Offset, r.Value, next)
			}
			next++
		})
	}
	reader.Close()
	if left, err := filepath.Glob(filepath.Join(top, "*", "*-future")); err != nil || len(left) != 0 {
		t.Errorf("left over: %v, %v", left, err)
	}
	cl.Close()
	stop(t, n)
	// After a restart, the disk should match what was reported to the controller.
	n = start(t, c)
	cl = client(t, n)
	if where, _ := placed(t, ctx, cl); !slices.Equal(where["t-0"], []string{to}) {
		t.Errorf("t-0 lies in %v, want %v", where["t-0"], to)
	}
	cl.Close()
	stop(t, n)
}

// TestLogDirFailureIsToldOnce verifies that a disk failure is logged only once, even if it affects
// many partitions.
func TestLogDirFailureIsToldOnce(t *testing.T) {
	t.Parallel()
	f := formatMem(t)
	n, err := f.start(t)
	if err != nil {
		t.Fatal(err)
	}
	ctx := patient(t)
	cl := client(t, n, kgo.RecordRetries(1), kgo.UnknownTopicRetries(1))
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 8, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, n)
	for p := range int32(8) {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: p, Value: []byte("x")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	f.fsys.SetFault(func(o memfs.Op) error {
		if strings.HasPrefix(o.Name, "m/two/") && strings.HasSuffix(o.Name, ".log") {
			return syscall.EIO
		}
		return nil
	})
	for p := range int32(8) {
		cl.Produce(ctx, &kgo.Record{Topic: "t", Partition: p, Value: []byte("x")}, nil)
	}
	const logged = "log directory failed and its partitions are offline; repair or replace the disk, and run highwater revive-dir\" dir=m/two partitions=4 error="
	wait.Until(t, "the directory's failure", func() bool { return strings.Contains(f.out.String(), logged) })
	f.fsys.SetFault(nil)
	cl.Close()
	if err := f.stop(n); err != nil {
		t.Error(err)
	}
	if errs := strings.Count(f.out.String(), "level=ERROR"); errs != 1 || !strings.Contains(f.out.String(), syscall.EIO.Error()) {
		t.Errorf("%d errors:\n%s", errs, f.out.String())
	}
}

// inMemory formats a node with two in-memory log directories: /m/a, which contains the metadata
// log, and /m/b.
func inMemory(t *testing.T, more ...string) (*config.Broker, *memfs.FS) {
	t.Helper()
	c := configure(t, "/m", append([]string{"log.dirs=/m/a,/m/b", "broker.heartbeat.interval.ms=200"}, more...)...)
	fsys := memfs.New()
	formatOn(t, fsys, c)
	return c, fsys
}

func startOn(t *testing.T, c *config.Broker, fsys vfs.FS) *node.Node {
	t.Helper()
	ctx := patient(t)
	n, err := node.Start(ctx, node.Options{Config: c, FS: fsys, OpenFiles: 100, Log: slog.New(slog.NewTextHandler(testWriter{t}, nil))})
	if err != nil {
		t.Fatalf("start: %v", err)
	}
	return n
}

// TestLogDirFails verifies that a failed directory affects only its own partitions. They lose their
// leader, while the others continue to serve, and new partitions are created in the other
// directory. The failed directory should not be marked as cleanly shut down. Once the disk works
// again, a restart should find everything. If the metadata log directory fails, the node should
// exit.
func TestLogDirFails(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	c, fsys := inMemory(t)
	n := startOn(t, c, fsys)
	cl := client(t, n, kgo.MetadataMinAge(10*time.Millisecond), kgo.RecordRetries(1), kgo.UnknownTopicRetries(1))
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(ctx, 2, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	var where map[string][]string
	wait.Until(t, "the partitions", func() bool { where, _ = placed(t, ctx, cl); return len(where) == 2 })
	lies := map[string]int32{where["t-0"][0]: 0, where["t-1"][0]: 1}
	if len(lies) != 2 {
		t.Fatalf("%v", where)
	}
	write := func(ctx context.Context, partition int32) error {
		return cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: partition, Value: []byte("x")}).FirstErr()
	}
	for range 3 {
		if err := errors.Join(write(ctx, 0), write(ctx, 1)); err != nil {
			t.Fatal(err)
		}
	}
	fsys.SetFault(func(o memfs.Op) error {
		if strings.HasPrefix(o.Name, "/m/b") {
			return syscall.EIO
		}
		return nil
	})
	// attempt keeps writing a record until the function that it returns is called.
	attempt := func(partition int32) (giveUp func() error) {
		ctx, cancel := context.WithCancel(ctx)
		result := make(chan error, 1)
		go func() { result <- write(ctx, partition) }()
		return func() error { cancel(); return <-result }
	}
	giveUp := attempt(lies["b"])
	wait.Until(t, "the controller to take the leader away", func() bool {
		m, err := adm.Metadata(ctx, "t")
		if err != nil {
			t.Fatal(err)
		}
		p := m.Topics["t"].Partitions[lies["b"]]
		return p.Leader == -1 && slices.Equal(p.OfflineReplicas, []int32{1})
	})
	if giveUp() == nil {
		t.Error("a record was accepted by a disk that refuses everything")
	}
	if err := write(ctx, lies["a"]); err != nil {
		t.Errorf("the other directory: %v", err)
	}
	where, offline := placed(t, ctx, cl)
	if !slices.Equal(offline, []string{"b"}) || len(where) != 1 {
		t.Errorf("offline %v, %v", offline, where)
	}
	if err := alterDir(t, ctx, cl, "t", lies["a"], "/m/b"); !errors.Is(err, fkerr.KafkaStorageError) {
		t.Errorf("move into the directory that failed: %v", err)
	}
	if _, err := adm.CreateTopic(ctx, 2, 1, nil, "u"); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "new partitions", func() bool {
		where, _ := placed(t, ctx, cl)
		return slices.Equal(where["u-0"], []string{"a"}) && slices.Equal(where["u-1"], []string{"a"})
	})
	cl.Close()
	stop(t, n)
	fsys.SetFault(nil)
	if _, err := fsys.Stat("/m/b/.kafka_cleanshutdown"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the mark of a clean shutdown in the directory that failed: %v", err)
	}
	if _, err := fsys.Stat("/m/a/.kafka_cleanshutdown"); err != nil {
		t.Errorf("the mark of a clean shutdown in the other: %v", err)
	}

	// The disk is still unreadable at the next start.
	fsys.SetFault(func(o memfs.Op) error {
		if strings.HasPrefix(o.Name, "/m/b") {
			return &os.PathError{Op: o.Kind.String(), Path: o.Name, Err: syscall.EIO}
		}
		return nil
	})
	n = startOn(t, c, fsys)
	cl = client(t, n)
	if where, offline := placed(t, ctx, cl); !slices.Equal(offline, []string{"b"}) || len(where) != 3 {
		t.Errorf("offline %v, %v", offline, where)
	}
	cl.Close()
	stop(t, n)

	fsys.SetFault(nil)
	n = startOn(t, c, fsys)
	cl = client(t, n)
	adm = kadm.NewClient(cl)
	wait.Until(t, "a leader again", func() bool { return write(ctx, lies["b"]) == nil })
	ends, err := adm.ListEndOffsets(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	for p := range int32(2) {
		if o, _ := ends.Lookup("t", p); o.Err != nil || o.Offset != 4 {
			t.Errorf("t-%d ends at %d, %v", p, o.Offset, o.Err)
		}
	}
	fsys.SetFault(func(o memfs.Op) error {
		if strings.HasPrefix(o.Name, "/m/a") {
			return syscall.EIO
		}
		return nil
	})
	giveUp = attempt(lies["a"])
	select {
	case err := <-n.Failed():
		if !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "/m/a") {
			t.Errorf("without the metadata log: %v", err)
		}
	case <-ctx.Done():
		t.Error("the node goes on without the metadata log")
	}
	cl.Close()
	_ = giveUp()
	end, cancelEnd := context.WithTimeout(context.Background(), time.Second)
	defer cancelEnd()
	_ = n.Stop(end) // a clean stop is impossible without the metadata log
	fsys.SetFault(nil)
	if _, err := fsys.Stat("/m/a/.kafka_cleanshutdown"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the mark of a clean shutdown after the failure of the metadata log: %v", err)
	}
}

// TestLogDirsGetIDs starts a node on directories without IDs, as created by older releases of
// Kafka. They should get IDs at the first start, and keep them.
func TestLogDirsGetIDs(t *testing.T) {
	t.Parallel()
	c, fsys := inMemory(t)
	for _, d := range c.LogDirs {
		m, err := logfile.ReadMeta(fsys, d)
		if err != nil {
			t.Fatal(err)
		}
		m.DirectoryID = kafka.DirectoryID{}
		if err := logfile.WriteMeta(fsys, d, m); err != nil {
			t.Fatal(err)
		}
	}
	var before []kafka.DirectoryID
	for range 2 {
		n := startOn(t, c, fsys)
		var ids []kafka.DirectoryID
		for _, d := range c.LogDirs {
			m, err := logfile.ReadMeta(fsys, d)
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, m.DirectoryID)
		}
		if ids[0].IsReserved() || ids[0] == ids[1] || (before != nil && !slices.Equal(ids, before)) {
			t.Errorf("ids %v, before %v", ids, before)
		}
		before = ids
		got := slices.Clone(n.Image().Broker(1).LogDirs)
		if len(got) != 2 || !slices.Contains(got, ids[0]) || !slices.Contains(got, ids[1]) {
			t.Errorf("registered with %v, not %v", got, ids)
		}
		stop(t, n)
	}
}
