package node_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// dynamicCluster is a cluster with kraft.version 1. It consists of controllers and one broker,
// which has the highest ID.
type dynamicCluster struct {
	t       *testing.T
	ports   []int // the controllers' ports, followed by the broker's
	configs []*config.Broker
	nodes   []*node.Node // indexed by ID - 1
}

const dynamicClusterID = "node-test-cluster-AAAA"

// newDynamicCluster configures and formats a cluster. Only the first voters controllers are voters.
// All nodes get the properties in more.
func newDynamicCluster(t *testing.T, controllers, voters int, more ...string) *dynamicCluster {
	t.Helper()
	ports, err := freeport.Find(controllers + 1)
	if err != nil {
		t.Fatal(err)
	}
	d := &dynamicCluster{t: t, ports: ports, nodes: make([]*node.Node, controllers+1)}
	var set raft.VoterSet
	for id := 1; id <= voters; id++ {
		set = set.With(raft.Voter{Key: raft.ReplicaKey{ID: kafka.BrokerID(id), Directory: directoryOf(id, 'a')}, MaxKRaft: 1,
			Endpoints: []raft.Endpoint{{Listener: "CONTROLLER", Host: "127.0.0.1", Port: uint16(ports[id-1])}}})
	}
	for id := 1; id <= controllers+1; id++ {
		if id > voters {
			set = raft.VoterSet{}
		}
		c := d.configure(id, ports[id-1], more...)
		d.format(c, 'a', set)
		d.configs = append(d.configs, c)
	}
	return d
}

// configure returns the configuration of a node with a new log directory.
func (d *dynamicCluster) configure(id, port int, more ...string) *config.Broker {
	d.t.Helper()
	role, listener := "controller", "CONTROLLER"
	if id == len(d.ports) {
		role, listener = "broker", "PLAINTEXT"
	}
	var bootstrap []string
	for _, p := range d.ports[:len(d.ports)-1] {
		bootstrap = append(bootstrap, fmt.Sprintf("127.0.0.1:%d", p))
	}
	p, err := config.ParseProperties(fmt.Appendf(nil, `process.roles=%s
node.id=%d
controller.listener.names=CONTROLLER
listeners=%s://127.0.0.1:%d
controller.quorum.bootstrap.servers=%s
log.dirs=%s/data
%s`, role, id, listener, port, strings.Join(bootstrap, ","), d.t.TempDir(), longSilence+strings.Join(more, "\n")))
	if err != nil {
		d.t.Fatal(err)
	}
	c, err := config.NewBroker(p)
	if err != nil {
		d.t.Fatal(err)
	}
	return c
}

// directoryOf returns the directory ID of a controller's first or second disk: 'a' or 'b'.
func directoryOf(id int, disk byte) kafka.DirectoryID {
	return kafka.DirectoryID{0: 9, 1: byte(id), 15: disk}
}

// format formats a node's log directory like kafka-storage does with --initial-controllers or with
// --no-initial-controllers if there are no voters.
func (d *dynamicCluster) format(c *config.Broker, disk byte, voters raft.VoterSet) {
	d.t.Helper()
	dir, fsys := c.LogDirs[0], osfs.New("")
	log := dir + "/__cluster_metadata-0"
	err := fsys.MkdirAll(log)
	if err == nil {
		err = logfile.WriteMeta(fsys, dir, logfile.Meta{Version: 1, ClusterID: dynamicClusterID, NodeID: kafka.BrokerID(c.NodeID), DirectoryID: directoryOf(int(c.NodeID), disk)})
	}
	if err == nil && c.IsController {
		var records [][]byte
		for _, r := range metadata.Bootstrap(metadata.BootstrapOptions{Version: metadata.LatestProductionVersion}) {
			b, err := schema.AppendFrame(nil, r, 0)
			if err != nil {
				d.t.Fatal(err)
			}
			records = append(records, b)
		}
		err = raftloop.FormatBootstrap(fsys, log, time.Now(), voters, int16(min(voters.Len(), 1)), records...)
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *dynamicCluster) start() {
	d.t.Helper()
	copy(d.nodes, startAll(d.t, d.configs))
}

// stop stops all nodes, starting with the broker. None of them may have failed.
func (d *dynamicCluster) stop() {
	d.t.Helper()
	d.allLive()
	stop(d.t, d.nodes[len(d.nodes)-1])
	var wg sync.WaitGroup
	for _, n := range d.nodes[:len(d.nodes)-1] {
		wg.Go(func() { stop(d.t, n) })
	}
	wg.Wait()
}

func (d *dynamicCluster) allLive() {
	d.t.Helper()
	for i, n := range d.nodes {
		select {
		case err := <-n.Failed():
			d.t.Fatalf("node %d failed: %v", i+1, err)
		default:
		}
	}
}

// TestControllersAreReplaced adds a controller to the quorum of a running cluster, removes the
// leader, and replaces the disk of another controller. Every process should keep running, and the
// cluster should accept changes after each step.
func TestControllersAreReplaced(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	ctx := patient(t)
	d := newDynamicCluster(t, 4, 3)
	d.start()
	cl := client(t, d.nodes[4], kgo.MetadataMinAge(10*time.Millisecond))
	adm := kadm.NewClient(cl)

	// quorum lists the controllers by ID and disk. The leader is -1 while there is none.
	quorum := func() (voters, observers []string, leader int) {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
		r, err := req.RequestWith(ctx, cl)
		if err != nil || r.ErrorCode != 0 || len(r.Topics) != 1 || r.Topics[0].Partitions[0].ErrorCode != 0 {
			return nil, nil, -1
		}
		p := r.Topics[0].Partitions[0]
		for _, v := range p.CurrentVoters {
			voters = append(voters, fmt.Sprintf("%d%c", v.ReplicaID, v.ReplicaDirectoryID[15]))
		}
		for _, v := range p.Observers {
			observers = append(observers, fmt.Sprintf("%d%c", v.ReplicaID, v.ReplicaDirectoryID[15]))
		}
		slices.Sort(voters)
		return voters, observers, int(p.LeaderID)
	}
	// expect waits until the voters match, and the leader reports no observers other than those
	// given. The leader remembers observers for some minutes after they have left.
	expect := func(voters []string, observers ...string) {
		t.Helper()
		wait.Equal(t, fmt.Sprint(voters, observers), func() string {
			v, o, _ := quorum()
			return fmt.Sprint(v, slices.DeleteFunc(slices.Clone(observers), func(x string) bool { return !slices.Contains(o, x) }))
		})
		d.allLive()
	}
	// change sends a change of the voters. Like Kafka, the leader answers REQUEST_TIMED_OUT while
	// the new voter lags behind or the previous change isn't committed. Only that error is retried.
	change := func(req kmsg.Request, want error) {
		t.Helper()
		var got error
		wait.Equal(t, "answered", func() string {
			var r kmsg.Response
			if r, got = cl.Request(ctx, req); got != nil {
				return "answered"
			}
			var message *string
			switch r := r.(type) {
			case *kmsg.AddRaftVoterResponse:
				got, message = fkerr.ErrorForCode(r.ErrorCode), r.ErrorMessage
			case *kmsg.RemoveRaftVoterResponse:
				got, message = fkerr.ErrorForCode(r.ErrorCode), r.ErrorMessage
			}
			if errors.Is(got, fkerr.RequestTimedOut) && message != nil {
				t.Logf("retrying: %s", *message)
				return *message
			}
			return "answered"
		})
		if !errors.Is(got, want) {
			t.Fatalf("%+v: got %v, want %v", req, got, want)
		}
	}
	add := func(id int, disk byte, want error) {
		t.Helper()
		req, cluster := kmsg.NewPtrAddRaftVoterRequest(), dynamicClusterID
		req.ClusterID, req.VoterID, req.VoterDirectoryID, req.TimeoutMillis = &cluster, int32(id), directoryOf(id, disk), 30_000
		req.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: "127.0.0.1", Port: uint16(d.ports[id-1])}}
		change(req, want)
	}
	remove := func(id int, disk byte, want error) {
		t.Helper()
		req, cluster := kmsg.NewPtrRemoveRaftVoterRequest(), dynamicClusterID
		req.ClusterID, req.VoterID, req.VoterDirectoryID = &cluster, int32(id), directoryOf(id, disk)
		change(req, want)
	}
	topics := 0
	create := func() {
		t.Helper()
		topics++
		_, err := adm.CreateTopic(ctx, 1, 1, nil, fmt.Sprintf("t%d", topics))
		if err != nil && !errors.Is(err, fkerr.TopicAlreadyExists) { // franz-go may send it twice
			t.Fatalf("create topic %d: %v", topics, err)
		}
	}

	awaitLeader := func() (leader int) {
		t.Helper()
		wait.Equal(t, "true", func() string {
			_, _, leader = quorum()
			return fmt.Sprint(leader > 0)
		})
		return leader
	}

	create()
	expect([]string{"1a", "2a", "3a"}, "4a")
	add(4, 'a', nil)
	expect([]string{"1a", "2a", "3a", "4a"})
	create()

	// Topics are created while the leader is being removed, making it resign with changes in
	// flight.
	leader := awaitLeader()
	var enough atomic.Bool // not a context: franz-go would close the connection, which others share
	var creating sync.WaitGroup
	for i := range 4 {
		creating.Go(func() {
			for n := 0; !enough.Load(); n++ {
				if _, err := adm.CreateTopic(ctx, 1, 1, nil, fmt.Sprintf("busy-%d-%d", i, n)); err != nil {
					t.Logf("while the leader is removed: %v", err)
				}
			}
		})
	}
	remove(leader, 'a', nil)
	var voters []string
	for id := 1; id <= 4; id++ {
		if id != leader {
			voters = append(voters, fmt.Sprintf("%da", id))
		}
	}
	removed := fmt.Sprintf("%da", leader)
	expect(voters, removed)
	enough.Store(true)
	creating.Wait()
	create()
	remove(leader, 'a', fkerr.VoterNotFound)

	// With its new disk, the controller is a different voter, although its ID is the same.
	leader = awaitLeader()
	lost := slices.IndexFunc(voters, func(v string) bool { return v != fmt.Sprintf("%da", leader) })
	id := int(voters[lost][0] - '0')
	stop(t, d.nodes[id-1])
	if err := os.RemoveAll(d.configs[id-1].LogDirs[0]); err != nil {
		t.Fatal(err)
	}
	d.format(d.configs[id-1], 'b', raft.VoterSet{})
	d.nodes[id-1] = start(t, d.configs[id-1])
	expect(voters, removed, fmt.Sprintf("%db", id))
	create()
	add(id, 'b', fkerr.DuplicateVoter)
	remove(id, 'a', nil)
	add(id, 'b', nil)
	voters[lost] = fmt.Sprintf("%db", id)
	expect(voters, removed)
	create()
	cl.Close()
	d.stop()
}

// TestVotersManageThemselves lets a controller join a quorum on its own, and then moves it to
// another port. The quorum should record the new address, and refuse the broker as a voter.
func TestVotersManageThemselves(t *testing.T) {
	t.Parallel()
	d := newDynamicCluster(t, 3, 2)
	reconfigure := func(id, port int) {
		d.configs[id-1] = d.configure(id, port, "controller.quorum.auto.join.enable=true", "log.dirs="+d.configs[id-1].LogDirs[0])
	}
	reconfigure(3, d.ports[2])
	d.start()
	cl := client(t, d.nodes[3])
	voterPorts := func() string {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
		r, err := req.RequestWith(t.Context(), cl)
		if err != nil {
			return err.Error()
		}
		var ports []uint16
		for _, n := range r.Nodes {
			ports = append(ports, n.Listeners[0].Port)
		}
		return fmt.Sprint(ports)
	}
	wait.Equal(t, fmt.Sprint(d.ports[:3]), voterPorts)

	free, err := freeport.Find(1)
	if err != nil {
		t.Fatal(err)
	}
	stop(t, d.nodes[2])
	reconfigure(3, free[0])
	d.nodes[2] = start(t, d.configs[2])
	wait.Equal(t, fmt.Sprint([]int{d.ports[0], d.ports[1], free[0]}), voterPorts)

	wait.Equal(t, fkerr.InvalidRequest.Error(), func() string {
		req := kmsg.NewPtrAddRaftVoterRequest()
		req.VoterID, req.VoterDirectoryID, req.TimeoutMillis = 4, directoryOf(4, 'a'), 30_000
		req.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: "127.0.0.1", Port: uint16(d.ports[3])}}
		r, err := req.RequestWith(t.Context(), cl)
		if err == nil {
			err = fkerr.ErrorForCode(r.ErrorCode)
		}
		return fmt.Sprint(err)
	})
	cl.Close()
	d.stop()
}
