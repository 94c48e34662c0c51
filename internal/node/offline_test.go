package node_test

import (
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// clusterInMemory starts nodes with in-memory disks.
func clusterInMemory(t *testing.T, cs []*config.Broker) ([]*node.Node, []*memfs.FS) {
	t.Helper()
	ctx := patient(t)
	nodes, disks := make([]*node.Node, len(cs)), make([]*memfs.FS, len(cs))
	var starting sync.WaitGroup
	for i, c := range cs {
		disks[i] = memfs.New()
		formatOn(t, disks[i], c)
		for j, d := range c.LogDirs {
			meta := logfile.Meta{Version: 1, ClusterID: "node-test-cluster-AAAA", NodeID: kafka.BrokerID(i + 1), DirectoryID: kafka.UUID{0: 9, 1: byte(i), 15: byte(j)}}
			if err := logfile.WriteMeta(disks[i], d, meta); err != nil {
				t.Fatal(err)
			}
		}
		starting.Go(func() {
			var err error
			if nodes[i], err = node.Start(ctx, node.Options{Config: c, FS: disks[i], Log: slog.New(slog.NewTextHandler(testWriter{t}, nil)).With("me", i+1)}); err != nil {
				t.Error(err)
			}
		})
	}
	starting.Wait()
	t.Cleanup(func() {
		var wg sync.WaitGroup
		for _, n := range nodes {
			if n != nil {
				wg.Go(func() { stop(t, n) })
			}
		}
		wg.Wait()
	})
	if t.Failed() {
		t.FailNow()
	}
	awaitRegistrations(t, nodes...)
	return nodes, disks
}

// TestFailedDirMovesLeaders makes one of a node's two log directories fail. Other nodes should take
// over the partitions in it, and the node should remain the leader of those in its other directory.
func TestFailedDirMovesLeaders(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	top := t.TempDir()
	nodes, disks := clusterInMemory(t, formatCluster(t, 3, fmt.Sprintf("log.dirs=%s/a,%s/b", top, top)))
	cl := client(t, nodes[0], kgo.MetadataMinAge(10*time.Millisecond), kgo.DisableIdempotentWrite())
	defer cl.Close()
	adm := kadm.NewClient(cl)
	const partitions = 12
	var topic string
	write := func() {
		t.Helper()
		for p := range int32(partitions) {
			if err := cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: []byte("x")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	leaders := func() map[int32]int32 {
		ts, err := adm.ListTopics(ctx, topic)
		if err != nil {
			t.Fatal(err)
		}
		out := map[int32]int32{}
		for _, p := range ts[topic].Partitions {
			out[p.Partition] = p.Leader
		}
		return out
	}
	// The partitions that node 1 leads may all be in the same directory. In that case, try another
	// topic.
	want, moves := map[int32]bool{}, 0 // whether node 1 leads a partition afterwards
	for i := 0; moves == 0; i++ {
		topic = fmt.Sprint("t", i)
		if _, err := adm.CreateTopic(ctx, partitions, 3, nil, topic); err != nil {
			t.Fatal(err)
		}
		settle(t, nodes...)
		write()
		where, _ := placed(t, ctx, cl)
		for p, leader := range leaders() {
			in := where[fmt.Sprintf("%s-%d", topic, p)]
			want[p] = leader == 1 && slices.Equal(in, []string{"a"})
			if leader == 1 && !want[p] {
				moves++
			}
		}
	}
	wait.Until(t, "the directories", func() bool {
		for _, p := range nodes[0].Image().Topic(topic).Partitions() {
			if p.Directory(1).IsReserved() {
				return false
			}
		}
		return true
	})
	disks[0].SetFault(func(op memfs.Op) error {
		if strings.HasPrefix(op.Name, top+"/b") {
			return syscall.EIO
		}
		return nil
	})
	write()
	wait.Until(t, "the leaders", func() bool {
		for p, leader := range leaders() {
			if leader < 0 || (leader == 1 && !want[p]) {
				return false
			}
		}
		return true
	})
	for p, leader := range leaders() {
		if want[p] && leader != 1 {
			t.Errorf("%s-%d has moved to node %d", topic, p, leader)
		}
	}
	write()
	if _, offline := placed(t, ctx, cl); !slices.Equal(offline, []string{"b"}) {
		t.Errorf("offline: %q", offline)
	}
	disks[0].SetFault(nil)
}

// TestOfflineLeader verifies that another replica becomes leader when the leader's log fails but
// its directory does not.
func TestOfflineLeader(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	nodes, disks := clusterInMemory(t, formatCluster(t, 3, "min.insync.replicas=2"))
	// An idempotent producer would retry forever.
	cl := client(t, nodes[0], kgo.MetadataMinAge(10*time.Millisecond), kgo.DisableIdempotentWrite())
	defer cl.Close()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(ctx, 1, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, nodes...)
	produce := func() {
		t.Helper()
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: make([]byte, 100)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 { // more than a reader finds in the leader's memory
		produce()
	}
	ts, err := adm.ListTopics(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	leader := ts["t"].Partitions[0].Leader
	disks[leader-1].SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpRead && strings.Contains(op.Name, "/t-0/") {
			return fs.ErrNotExist // this error takes only the partition offline, not the directory
		}
		return nil
	})
	reader := client(t, nodes[0], kgo.MetadataMinAge(10*time.Millisecond), kgo.ConsumeTopics("t"))
	defer reader.Close()
	if err := reader.PollFetches(ctx).Err(); err != nil {
		t.Fatal(err)
	}
	produce()
	settle(t, nodes...)
	if ts, err = adm.ListTopics(ctx, "t"); err != nil || ts["t"].Partitions[0].Leader == leader {
		t.Errorf("%+v, %v", ts["t"].Partitions[0], err)
	}
}
