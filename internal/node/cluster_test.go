package node_test

// This test runs a cluster of three nodes in this process. Records should reach every replica. A
// node that leaves should hand over its partitions and should catch up on the records it missed
// when it returns.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// formatCluster creates the configurations and directories of n nodes that are both brokers and
// controllers. {id} in more is replaced with the node's ID.
func formatCluster(t *testing.T, n int, more ...string) []*config.Broker {
	t.Helper()
	ports, err := freeport.Find(2 * n)
	if err != nil {
		t.Fatal(err)
	}
	var voters []string
	for i := range n {
		voters = append(voters, fmt.Sprintf("%d@127.0.0.1:%d", i+1, ports[2*i+1]))
	}
	var out []*config.Broker
	for i := range n {
		text := fmt.Sprintf(`process.roles=broker,controller
node.id=%d
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d
controller.quorum.voters=%s
log.dirs=%s/data
`, i+1, ports[2*i], ports[2*i+1], strings.Join(voters, ","), t.TempDir()) + longSilence + strings.ReplaceAll(strings.Join(more, "\n"), "{id}", fmt.Sprint(i+1))
		p, err := config.ParseProperties([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		c, err := config.NewBroker(p)
		if err != nil {
			t.Fatal(err)
		}
		formatOn(t, osfs.New(""), c)
		meta := logfile.Meta{Version: 1, ClusterID: "node-test-cluster-AAAA", NodeID: kafka.BrokerID(i + 1), DirectoryID: kafka.UUID{0: 9, 1: byte(i)}}
		if err := logfile.WriteMeta(osfs.New(""), c.LogDirs[0], meta); err != nil {
			t.Fatal(err)
		}
		out = append(out, c)
	}
	return out
}

func startAll(t *testing.T, cs []*config.Broker) []*node.Node {
	t.Helper()
	nodes := make([]*node.Node, len(cs))
	var wg sync.WaitGroup
	for i, c := range cs {
		wg.Go(func() { nodes[i] = start(t, c) })
	}
	wg.Wait()
	awaitRegistrations(t, nodes...)
	return nodes
}

func TestCluster(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	ctx := patient(t)
	cs := formatCluster(t, 3, "min.insync.replicas=2", "leader.imbalance.check.interval.seconds=1")
	nodes := startAll(t, cs)
	var seeds []string
	for _, n := range nodes {
		seeds = append(seeds, n.Addr("PLAINTEXT"))
	}
	cl := client(t, nodes[0], kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(10*time.Millisecond))
	defer cl.Close()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(ctx, 3, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	settle(t, nodes...)
	produce := func(n int) {
		t.Helper()
		for i := range n {
			cl.Produce(ctx, &kgo.Record{Topic: "t", Partition: int32(i % 3), Value: fmt.Appendf(nil, "%d", i)}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Errorf("produce: %v", err)
				}
			})
		}
		if err := cl.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	// isr waits until every partition has the given number of in-sync replicas and returns the
	// partitions' leaders.
	isr := func(want int) []int32 {
		t.Helper()
		var leaders []int32
		wait.Until(t, "the ISRs", func() bool {
			ts, err := adm.ListTopics(ctx, "t")
			noError(t, err)
			leaders = nil
			for _, p := range ts["t"].Partitions.Sorted() {
				if len(p.ISR) == want && p.Leader >= 0 {
					leaders = append(leaders, p.Leader)
				}
			}
			return len(leaders) == 3
		})
		return leaders
	}
	produce(300)
	leaders := isr(3)
	slices.Sort(leaders)
	if !slices.Equal(leaders, []int32{1, 2, 3}) {
		t.Errorf("leaders %v", leaders)
	}
	stop(t, nodes[1])
	leaders = isr(2)
	if slices.Contains(leaders, 2) {
		t.Errorf("leaders %v without node 2", leaders)
	}
	produce(300)
	nodes[1] = start(t, cs[1])
	wait.Until(t, "node 2 to lead again", func() bool { return slices.Contains(isr(3), 2) })
	produce(300)
	if got := count(t, ctx, nodes[1], 3); got != 900 {
		t.Errorf("%d records", got)
	}
	cl.Close()
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() { stop(t, n) })
	}
	wg.Wait()
	for p := range 3 {
		name := fmt.Sprintf("t-%d/%020d.log", p, 0)
		first, err := os.ReadFile(filepath.Join(cs[0].LogDirs[0], name))
		if err != nil || len(first) == 0 {
			t.Fatalf("%s: %d bytes, %v", name, len(first), err)
		}
		for _, c := range cs[1:] {
			if other, err := os.ReadFile(filepath.Join(c.LogDirs[0], name)); err != nil || !slices.Equal(first, other) {
				t.Errorf("%s of node %d has %d bytes, of node 1 %d, and differs: %v", name, c.NodeID, len(other), len(first), err)
			}
		}
	}
}

// createOn creates topic t with one partition on the given brokers.
func createOn(t *testing.T, cl *kgo.Client, replicas ...int32) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}}}
	if resp, err := req.RequestWith(t.Context(), cl); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
}

// disableELR turns eligible leader replicas off.
func disableELR(t *testing.T, cl *kgo.Client) {
	t.Helper()
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "eligible.leader.replicas.version", UpgradeType: 2}}
	resp, err := req.RequestWith(t.Context(), cl)
	noError(t, err)
	if resp.ErrorCode != 0 {
		t.Fatalf("disable ELR: error %d: %s", resp.ErrorCode, *cmp.Or(resp.ErrorMessage, new("")))
	}
}

// TestRemovedReplicaIsNotEligible stops both replicas of a partition, and removes the files of the
// follower. If it became the leader, the other replica would truncate all records.
func TestRemovedReplicaIsNotEligible(t *testing.T) {
	t.Parallel()
	t.Run("nothing is left", func(t *testing.T) { removeReplica(t, os.RemoveAll) })
	t.Run("only an unfinished move is left", func(t *testing.T) {
		removeReplica(t, func(dir string) error {
			return errors.Join(os.RemoveAll(dir), os.Mkdir(dir+"."+strings.Repeat("a", 32)+"-future", 0o755))
		})
	})
	t.Run("no segment is left", func(t *testing.T) {
		removeReplica(t, func(dir string) error { return os.Remove(dir + segmentZero) })
	})
	t.Run("the last batch is gone", func(t *testing.T) {
		removeReplica(t, cutLastBatch)
	})
	t.Run("a part of the last batch is gone", func(t *testing.T) {
		removeReplica(t, func(dir string) error { return os.Truncate(dir+segmentZero, 100) })
	})
}

const segmentZero = "/00000000000000000000.log"

func cutLastBatch(dir string) error {
	b, err := os.ReadFile(dir + segmentZero)
	return errors.Join(err, os.Truncate(dir+segmentZero, int64(len(b)/2)))
}

func removeReplica(t *testing.T, remove func(dir string) error) {
	t.Parallel()
	wait.Equal(t, "1 [1 2], 136 and 136 bytes", restartPair(t, 1, remove))
}

// Without eligible leader replicas, the last member of the ISR stays in it whatever it has lost.
// The follower has all of its records and more, and should lead.
func TestShortLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	wait.Equal(t, "2 [2 1], 136 and 136 bytes", restartPair(t, 0, cutLastBatch, disableELR))
}

// restartPair writes two batches to the nodes 0 and 1, after some requests. It stops the follower
// and the leader, changes the victim's replica, and starts both. The result describes the
// partition.
func restartPair(t *testing.T, victim int, change func(dir string) error, first ...func(*testing.T, *kgo.Client)) func() string {
	cs := formatCluster(t, 5, "min.insync.replicas=2")
	nodes := startAll(t, cs)
	t.Cleanup(func() {
		for _, n := range nodes {
			stop(t, n)
		}
	})
	cl := client(t, nodes[2], kgo.MetadataMinAge(10*time.Millisecond))
	for _, request := range first {
		request(t, cl)
	}
	createOn(t, cl, 1, 2)
	settle(t, nodes...)
	write := func() error { return cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr() }
	err := errors.Join(write(), write())
	cl.Close()
	if err != nil {
		t.Fatal(err)
	}
	stop(t, nodes[1])
	stop(t, nodes[0])
	if err := change(filepath.Join(cs[victim].LogDirs[0], "t-0")); err != nil {
		t.Fatal(err)
	}
	nodes[1] = start(t, cs[1])
	nodes[0] = start(t, cs[0])
	return func() string {
		p, _ := nodes[0].Image().Topic("t").Partition(0)
		leader, _ := os.ReadFile(cs[0].LogDirs[0] + "/t-0" + segmentZero)
		follower, _ := os.ReadFile(cs[1].LogDirs[0] + "/t-0" + segmentZero)
		return fmt.Sprintf("%v %v, %d and %d bytes", p.Leader, p.ISR, len(leader), len(follower))
	}
}

// A stopping broker that lingers still answers after its leaders have moved.
func TestLingeringStop(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	nodes := startAll(t, formatCluster(t, 3, "highwater.controlled.shutdown.linger.ms=60000"))
	stop, hurry := context.WithCancel(ctx)
	defer hurry()
	addr, stopped := nodes[0].Addr("PLAINTEXT"), make(chan struct{})
	serving := func(b *metadata.Broker) bool { return b != nil && !b.Fenced }
	go func() { _ = nodes[0].Stop(stop); close(stopped) }()
	wait.Until(t, "the fencing", func() bool { return !serving(nodes[1].Image().Broker(1)) })
	<-time.After(500 * time.Millisecond) // longer than a stop without the key keeps its listeners
	if conn, err := net.Dial("tcp", addr); err != nil {
		t.Error(err)
	} else {
		conn.Close()
	}
	hurry()
	<-stopped
	for _, n := range nodes[1:] {
		_ = n.Stop(stop) // it is cancelled, so they don't linger
	}
}
