package node_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// hangingFS makes the writes below a directory wait while hangs is set, until released is closed.
type hangingFS struct {
	vfs.FS
	dir      string
	hangs    atomic.Bool
	released chan struct{}
	segments atomic.Int64 // writes to segments that have begun to wait
}

type hangingFile struct {
	vfs.File
	fs *hangingFS
}

func (h *hangingFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err == nil && strings.HasPrefix(f.Name(), h.dir) {
		f = hangingFile{f, h}
	}
	return f, err
}

func (h *hangingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	return h.wrap(h.FS.Open(name, mode))
}

func (h *hangingFS) Create(name string) (vfs.File, error) { return h.wrap(h.FS.Create(name)) }

func (f hangingFile) WriteAt(p []byte, off int64) (int, error) {
	if f.fs.hangs.Load() {
		if strings.HasSuffix(f.Name(), ".log") {
			f.fs.segments.Add(1)
		}
		<-f.fs.released
	}
	return f.File.WriteAt(p, off)
}

// TestOneDirectoryHangs lets one of a follower's two directories hang. Its replica there should
// leave the ISR. The one in the other directory has the same leader, and should go on.
func TestOneDirectoryHangs(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	home := t.TempDir()
	cs := formatCluster(t, 3, withHTTP, fmt.Sprintf("log.dirs=%s/{id}a,%s/{id}b", home, home), "replica.lag.time.max.ms=600000")
	disk := &hangingFS{FS: osfs.New(""), dir: cs[0].LogDirs[1], released: make(chan struct{})}
	nodes := make([]*node.Node, len(cs))
	var wg sync.WaitGroup
	for i, c := range cs {
		meta := logfile.Meta{Version: 1, ClusterID: "node-test-cluster-AAAA", NodeID: kafka.BrokerID(i + 1), DirectoryID: kafka.UUID{0: 8, 1: byte(i)}}
		if err := logfile.WriteMeta(disk, c.LogDirs[1], meta); err != nil {
			t.Fatal(err)
		}
		wg.Go(func() { nodes[i] = startOn(t, c, disk) })
	}
	wg.Wait()
	awaitRegistrations(t, nodes...)
	release := sync.OnceFunc(func() { close(disk.released) })
	context.AfterFunc(ctx, release) // a write doesn't end with its context
	defer func() {
		release()
		for _, n := range nodes {
			wg.Go(func() { stop(t, n) })
		}
		wg.Wait()
	}()
	cl := client(t, nodes[1], kgo.DisableIdempotentWrite(), kgo.ProduceRequestTimeout(time.Minute), kgo.MetadataMinAge(10*time.Millisecond))
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2, 1, 3}}, {Partition: 1, Replicas: []int32{2, 1, 3}}}}}
	if _, err := create.RequestWith(ctx, cl); err != nil {
		t.Fatal(err)
	}
	settle(t, nodes...)
	write := func(partition int32) {
		t.Helper()
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: partition}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write(0)
	write(1)
	where, _ := placed(t, ctx, cl)
	hung := int32(slices.Index([]string{where["t-0"][0], where["t-1"][0]}, "1b"))

	disk.hangs.Store(true)
	write(hung)
	write(1 - hung)
	admin := kadm.NewClient(client(t, nodes[1], kgo.MetadataMinAge(10*time.Millisecond)))
	wait.Equal(t, "false true", func() string { // any node may answer, and its metadata may be behind
		topics, err := admin.ListTopics(ctx, "t")
		if err != nil {
			return err.Error()
		}
		p := topics["t"].Partitions
		return fmt.Sprint(slices.Contains(p[hung].ISR, 1), slices.Contains(p[1-hung].ISR, 1))
	})
	release() // a scrape waits for the replica
	reaches(t, nodes[:1], "highwater_disk_impaired{", "0 1")
}
