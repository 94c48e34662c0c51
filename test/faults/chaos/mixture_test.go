//go:build integration || system

package chaos

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	batches "github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

var mixtures = flag.Bool("mixtures", false, "run the tests of mixed clusters; each takes minutes")

// member describes a node of a mixture.
type member struct {
	software   peer.Software
	roles      string   // process.roles
	joins      bool     // a controller that doesn't belong to the first quorum
	properties []string // its own
}

const (
	both       = "broker,controller"
	controller = "controller"
	broker     = "broker"
)

// mixture is a cluster in which Apache Kafka's nodes and Highwater's work together. The embedded
// cluster contains the brokers, which come before the dedicated controllers.
type mixture struct {
	*cluster
	members     []peer.Node  // member i has the ID i+1
	controllers map[int]bool // the IDs of the members that are controllers
}

// shortLog makes a node write snapshots often and delete the metadata log below them. A node that
// was stopped for a minute then needs a snapshot.
var shortLog = []string{
	"metadata.log.max.record.bytes.between.snapshots=2000", "metadata.log.segment.ms=10000", "metadata.max.retention.bytes=1000",
}

// newMixture starts members that have a short metadata log.
func newMixture(t *testing.T, dynamic bool, members ...member) *mixture {
	t.Helper()
	return layout{members: members, dynamic: dynamic, properties: append([]string{"min.insync.replicas=2"}, shortLog...)}.start(t)
}

// layout describes a mixture.
type layout struct {
	members    []member
	dynamic    bool         // the voters are dynamic, and the first ones are written into the directories
	properties []string     // for all members
	places     []peer.Place // where each member runs; default: 127.0.0.1
	// advertise returns the address that others use for a member's listener. Default: its own.
	advertise func(id int, listener, addr string) string
}

// start formats the members and starts them.
func (l layout) start(t *testing.T) *mixture {
	t.Helper()
	m := &mixture{cluster: &cluster{Cluster: peer.ClusterOf(t), t: t}, controllers: map[int]bool{}}
	ports, err := freeport.Find(2 * len(l.members))
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	var voters, initial, addrs []string
	own := make([][]string, len(l.members)) // the properties that differ between members
	for i, x := range l.members {
		id := i + 1
		e := peer.Existing{Software: x.software, ID: id, Home: filepath.Join(home, strconv.Itoa(id)), Place: peer.Place{Host: "127.0.0.1"}}
		if l.places != nil {
			e.Place = l.places[i]
		}
		var listeners, advertised []string
		listen := func(name string, port int) string {
			addr := fmt.Sprintf("%s:%d", e.Place.Host, port)
			listeners = append(listeners, name+"://"+addr)
			if l.advertise != nil {
				addr = l.advertise(id, name, addr)
				advertised = append(advertised, name+"://"+addr)
			}
			return addr
		}
		if strings.Contains(x.roles, broker) {
			e.Broker = ports[2*i]
			listen("PLAINTEXT", e.Broker)
		}
		if strings.Contains(x.roles, controller) {
			m.controllers[id], e.Controller = true, ports[2*i+1]
			addr := listen("CONTROLLER", e.Controller)
			if !x.joins {
				voters = append(voters, fmt.Sprintf("%d@%s", id, addr))
				initial = append(initial, fmt.Sprintf("%d@%s:%s", id, addr, kafka.UUID{0: 1, 15: byte(id)}))
			}
			addrs = append(addrs, addr)
		}
		n := peer.Open(t, e)
		own[i] = []string{"process.roles=" + x.roles, fmt.Sprint("node.id=", id), "listeners=" + strings.Join(listeners, ","), "log.dirs=" + n.Data()}
		if advertised != nil {
			own[i] = append(own[i], "advertised.listeners="+strings.Join(advertised, ","))
		}
		m.members = append(m.members, n)
		if e.Broker != 0 {
			m.Nodes = append(m.Nodes, n)
		}
	}
	common := []string{"controller.quorum.voters=" + strings.Join(voters, ","), "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
		"default.replication.factor=1", "min.insync.replicas=1"} // Kafka's defaults
	if l.dynamic {
		common[0] = "controller.quorum.bootstrap.servers=" + strings.Join(addrs, ",")
	}
	for i, x := range l.members {
		n := m.members[i]
		write(t, n.Config(), strings.Join(slices.Concat(own[i], common, l.properties, x.properties), "\n")+"\n")
		args := []string{"format", "-t", peer.DefaultClusterID, "-c", n.Config()}
		switch {
		case l.dynamic && m.controllers[n.ID()] && !x.joins:
			args = append(args, "--initial-controllers", strings.Join(initial, ","))
		case l.dynamic:
			args = append(args, "--no-initial-controllers")
		}
		if out, err := peer.Tool(x.software, "storage", args...).CombinedOutput(); err != nil {
			t.Fatalf("format node %d: %v\n%s", n.ID(), err, out)
		}
	}
	peer.Adopt(t, m.members...).Start()
	return m
}

// quorum returns the quorum's state according to its leader, or nil if there is none.
func (m *mixture) quorum() *kmsg.DescribeQuorumResponseTopicPartition {
	for _, n := range m.members {
		if !m.IsLive(n) || !m.controllers[n.ID()] {
			continue
		}
		q := kmsg.NewPtrDescribeQuorumRequest()
		q.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
		a, err := call(n.Controller(), q, 2)
		if err != nil {
			continue
		}
		r := a.(*kmsg.DescribeQuorumResponse)
		if r.ErrorCode == 0 && len(r.Topics) == 1 && r.Topics[0].Partitions[0].ErrorCode == 0 {
			return &r.Topics[0].Partitions[0]
		}
	}
	return nil
}

// lead restarts leaders until the given node is the active controller.
func (m *mixture) lead(id int) {
	m.t.Helper()
	for range 20 {
		leader := int(m.state().LeaderID)
		if leader == id {
			return
		}
		m.replaceLeader(leader, id)
		if len(m.Nodes) == 3 {
			m.await(3)
		}
	}
	m.t.Fatalf("node %d never became the leader", id)
}

// replaceLeader restarts the leader of three or four voters. It first lets the logs of the
// favorite's rivals fall behind, so that only the favorite can win the election.
func (m *mixture) replaceLeader(leader, favorite int) {
	m.t.Helper()
	rival := m.members[slices.IndexFunc(m.members, func(n peer.Node) bool { return m.controllers[n.ID()] && n.ID() != leader && n.ID() != favorite })]
	m.stop(rival)
	end := m.committed()
	wait.Until(m.t, "a commit without the rival", func() bool { return m.committed() > end+1 })
	if len(m.state().CurrentVoters) <= 3 {
		m.stop(m.members[leader-1])
	} else {
		// The fourth voter is paused while the leader appends a few idle records.
		fourth := m.members[slices.IndexFunc(m.members, func(n peer.Node) bool { return n != rival && n.ID() != leader && n.ID() != favorite })]
		err := syscall.Kill(fourth.PID(), syscall.SIGSTOP)
		pause(1600 * time.Millisecond)
		if err := errors.Join(err, m.members[leader-1].Kill(), syscall.Kill(fourth.PID(), syscall.SIGCONT)); err != nil {
			m.t.Fatal(err)
		}
	}
	m.Start(rival)
	m.Start(m.members[leader-1])
}

// state waits for a leader, and returns the quorum's state according to it.
func (m *mixture) state() (q *kmsg.DescribeQuorumResponseTopicPartition) {
	m.t.Helper()
	wait.Until(m.t, "a leader", func() bool { q = m.quorum(); return q != nil && q.HighWatermark > 0 })
	return q
}

func (m *mixture) committed() int64 { return m.state().HighWatermark }

func (m *mixture) stop(n peer.Node) {
	m.t.Helper()
	if err := n.Stop(); err != nil {
		m.t.Fatal(err)
	}
	m.complaints(n)
}

// restart stops a node, calls down, and starts the node again.
func (m *mixture) restart(id int, down func()) {
	m.t.Helper()
	n := m.members[id-1]
	m.stop(n)
	wait.Until(m.t, "another leader", func() bool { q := m.quorum(); return q != nil && int(q.LeaderID) != id })
	down()
	m.Start(n)
}

// works changes the metadata through every broker. All brokers must then agree on the result.
func (m *mixture) works(l *load, isr int, when string) {
	m.t.Helper()
	for _, n := range m.Live() {
		name := strings.ReplaceAll(fmt.Sprintf("%s-%d", when, n.ID()), " ", "-")
		request := func(q kmsg.Request, version int16, code func(kmsg.Response) int16) {
			m.t.Helper()
			attempts := 0
			wait.For(m.t, fmt.Sprintf("%T through node %d, %s", q, n.ID(), when), func() error {
				attempts++
				a, err := call(n.Addr(), q, version)
				if err != nil {
					return err
				}
				if attempts > 1 && code(a) == kerr.TopicAlreadyExists.Code { // after a timeout
					return nil
				}
				return kerr.ErrorForCode(code(a))
			})
		}
		request(peer.CreateTopics(peer.NewTopic(name, partitions, 3)), 4, func(a kmsg.Response) int16 { return a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode })
		q := kmsg.NewPtrIncrementalAlterConfigsRequest()
		q.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("86400000")}}}}
		request(q, 0, func(a kmsg.Response) int16 { return a.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode })
		m.topics = append(m.topics, name)
	}
	m.await(isr)
	l.progress(when)
}

// logStart returns the start of the first segment of a node's metadata log.
func (m *mixture) logStart(id int) int64 {
	m.t.Helper()
	files, err := filepath.Glob(filepath.Join(m.members[id-1].Data(), "__cluster_metadata-0", "*.log"))
	if err != nil || len(files) == 0 {
		m.t.Fatalf("node %d has no metadata log: %v", id, err)
	}
	start, err := strconv.ParseInt(strings.TrimSuffix(filepath.Base(files[0]), ".log"), 10, 64)
	if err != nil {
		m.t.Fatal(err)
	}
	return start
}

// snapshotFrom stops a node for so long that it must fetch a snapshot from the leader afterwards.
func (m *mixture) snapshotFrom(leader, id int) {
	m.t.Helper()
	m.lead(leader)
	var end int64
	m.restart(id, func() {
		end = m.committed() + 1 // the node may have one more record
		wait.Until(m.t, "the leader to delete its metadata log", func() bool {
			q := m.quorum()
			return q != nil && m.logStart(int(q.LeaderID)) > end
		})
	})
	m.await(3)
	if start := m.logStart(id); start <= end {
		m.t.Errorf("the metadata log of node %d starts at %d, although the leader's log has deleted everything below %d", id, start, end)
	}
}

// ordinary matches errors that Kafka's nodes also log if all nodes of a cluster are Kafka's: about
// a change of leader, a node that stopped, and a slow machine.
var ordinary = regexp.MustCompile(`NotController|NOT_CONTROLLER|NotLeaderOrFollower|Disconnect|Timeout|BrokerNotAvailable|ClosedChannel|Exceptionally slow|` +
	`NotEnoughReplicas|OutOfOrderSequence|RequestMetrics|Connection to node|request thread|[Ss]hut ?down|event queue|Renouncing|channel manager timed out`)

// ordinaryWarning matches the warnings that elections, restarts and new topics cause. Kafka takes a
// new log for stray if it was killed before it wrote the log's topic ID. Highwater saves a tail
// above its high watermark if a snapshot hides whether the election was clean. Its brokers say
// what they notice while a killed controller has no successor.
var ordinaryWarning = regexp.MustCompile(`Error in response for fetch request|marked as failed|Received UNKNOWN_TOPIC_ID|Non-monotonic update|marked stray|` +
	`already been closed|Performing controller activation|resigned as leader|no active controller is known|` +
	`could not serve a request.*NETWORK_EXCEPTION|could not write coordinator records.*NOT_ENOUGH_REPLICAS|` +
	`verdict=(isolated|follower_lost|follower_silent) |` +
	`default.replication.factor is defined in broker|` + // newMixture gives all nodes the same keys
	`saved records before truncating them.* lacks offsets \d+ to \d+: they are in`)

var logLevel = regexp.MustCompile(`^\[[^]]*\] (WARN|ERROR|FATAL) `)

// complaints reports every unexpected error that a node has logged since its start. In a long run,
// unexpected warnings fail the test too.
func (m *mixture) complaints(n peer.Node) {
	m.t.Helper()
	lines := strings.Split(n.Output(), "\n")
	for i, l := range lines {
		level := logLevel.FindStringSubmatch(l)
		cause := ""
		if i+1 < len(lines) && !strings.HasPrefix(lines[i+1], "[") {
			cause = lines[i+1]
		}
		switch {
		case level == nil || ordinary.MatchString(l+cause) || peer.CausedByElection(n, lines[i:]):
		case level[1] == "WARN" && ordinaryWarning.MatchString(l):
		case level[1] != "WARN" || *mixtures:
			m.t.Errorf("%s node %d logged: %.500s\n%.500s", n.Software(), n.ID(), l, cause)
		default:
			m.t.Logf("node %d warned: %s", n.ID(), l)
		}
	}
}

// finish ends the load and stops all nodes. It checks the records, the nodes' output, and that all
// metadata logs have the same committed batches where they overlap.
func (m *mixture) finish(l *load) {
	m.t.Helper()
	l.end()
	m.await(3)
	committed := m.committed()
	for _, n := range m.members {
		m.complaints(n)
	}
	// Don't stop the nodes cleanly. Without a quorum, Kafka would wait for five minutes.
	for _, n := range m.members {
		if err := n.Kill(); err != nil {
			m.t.Error(err)
		}
	}
	m.compare()
	type batch struct {
		node int
		data string
	}
	seen := map[int64]batch{}
	for _, n := range m.members {
		files, err := filepath.Glob(filepath.Join(n.Data(), "__cluster_metadata-0", "*.log"))
		if err != nil || len(files) == 0 {
			m.t.Fatalf("node %d has no metadata log: %v", n.ID(), err)
		}
		for _, f := range files {
			data, err := os.ReadFile(f)
			if err != nil {
				m.t.Fatal(err)
			}
			for len(data) > 0 {
				b, rest, err := batches.Next(data)
				if err != nil || b == nil {
					m.t.Fatalf("%s: %v", f, errors.Join(err, errors.New("no batch")))
				}
				if other, ok := seen[b.BaseOffset()]; ok && b.BaseOffset() < committed && other.data != string(b) {
					m.t.Errorf("the metadata logs of nodes %d and %d differ at offset %d", other.node, n.ID(), b.BaseOffset())
				}
				seen[b.BaseOffset()] = batch{n.ID(), string(b)}
				data = rest
			}
		}
	}
	m.t.Logf("%d batches of metadata", len(seen))
}
