//go:build integration

package chaos

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// memberDamages are ways of damaging the metadata log of one controller of three. A start must
// print a message that names the file.
var memberDamages = []damage{
	{name: "quorum-state is garbage", do: on("{ONE}/__cluster_metadata-0/quorum-state", garbage), says: `__cluster_metadata-0/quorum-state is corrupt`},
	{name: "quorum-state is empty, after a kill", killed: true, do: on("{ONE}/__cluster_metadata-0/quorum-state", nothing), says: `__cluster_metadata-0/quorum-state is corrupt`},
	{name: "a bit of the log", do: on("{ONE}/__cluster_metadata-0/*.log", flip(0.5)), says: `__cluster_metadata-0/\d+\.log is corrupt at byte`},
	{name: "the newest snapshot is garbage", do: on("{ONE}/__cluster_metadata-0/*.checkpoint", garbage), says: `__cluster_metadata-0/\d+-\d+\.checkpoint`},
	{name: "a bit of the newest snapshot, after a kill", killed: true, do: on("{ONE}/__cluster_metadata-0/*.checkpoint", flip(0.5)), says: `__cluster_metadata-0/\d+-\d+\.checkpoint`},
}

// moveAway is the fix that a controller's message names.
var moveAway = regexp.MustCompile(`Move away (\S+/__cluster_metadata-0)(?: and (\S+))?, and start the node again`)

// repair does exactly what the message of a refused start says.
func repair(t *testing.T, n peer.Node, says string) {
	t.Helper()
	own, err := os.ReadFile(n.Config())
	if err != nil {
		t.Fatal(err)
	}
	before := kept(t, n.Data())
	out, status := attempt(t, peer.Highwater, n.Home(), string(own))
	check(t, peer.Highwater, out, status, refused{says: says, ours: moveAway.String()})
	if after := kept(t, n.Data()); after != before {
		t.Errorf("the start changed files:\n%s", diff(before, after))
	}
	m := moveAway.FindStringSubmatch(out)
	if m == nil {
		t.FailNow()
	}
	for _, name := range m[1:] {
		if name == "" {
			continue
		}
		if err := os.Rename(name, filepath.Join(t.TempDir(), filepath.Base(name))); err != nil {
			t.Fatal(err)
		}
	}
}

// topicsOf returns the names of the topics that a node knows.
func topicsOf(t *testing.T, n peer.Node) (names []string) {
	t.Helper()
	q := kmsg.NewPtrMetadataRequest()
	q.Topics = nil
	a, err := call(n.Addr(), q, 12)
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range a.(*kmsg.MetadataResponse).Topics {
		names = append(names, *topic.Topic)
	}
	return names
}

// describeQuorum returns the state of the quorum if the node leads it.
func describeQuorum(n peer.Node) (p kmsg.DescribeQuorumResponseTopicPartition, ok bool) {
	q := kmsg.NewPtrDescribeQuorumRequest()
	q.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	a, err := call(n.Controller(), q, 1)
	if err != nil {
		return p, false
	}
	r := a.(*kmsg.DescribeQuorumResponse)
	if r.ErrorCode != 0 || r.Topics[0].Partitions[0].ErrorCode != 0 {
		return p, false
	}
	return r.Topics[0].Partitions[0], true
}

// voting waits until the leader counts a controller as a voter that has everything.
func (c *cluster) voting(n peer.Node) {
	c.t.Helper()
	wait.For(c.t, fmt.Sprintf("node %d to take part in the quorum", n.ID()), func() error {
		state := "there is no leader"
		for _, leader := range c.Live() {
			p, ok := describeQuorum(leader)
			if !ok {
				continue
			}
			state = fmt.Sprintf("high watermark %d, voters %+v", p.HighWatermark, p.CurrentVoters)
			for _, v := range p.CurrentVoters {
				if int(v.ReplicaID) == n.ID() && p.HighWatermark > 0 && v.LogEndOffset >= p.HighWatermark {
					return nil
				}
			}
		}
		return errors.New(state)
	})
}

// startDamaged starts a controller that must set its damaged metadata aside by itself.
func (c *cluster) startDamaged(t *testing.T, n peer.Node, says string) {
	t.Helper()
	strays := func() int {
		names, err := filepath.Glob(filepath.Join(n.Data(), "__cluster_metadata-0.*-stray"))
		c.must(err)
		return len(names)
	}
	before := strays()
	if _, err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if after := strays(); after != before+1 || !regexp.MustCompile(`fetching the metadata from the controllers again.*`+says).MatchString(n.Output()) {
		t.Errorf("%d new strays, and the output must match %q", after-before, says)
	}
}

// TestQuorumDamage damages the metadata log of one controller of three in several ways. It must
// start, catch up, and vote again. Without its quorum-state it must refuse to start and name the
// fix, and that exact fix must help.
func TestQuorumDamage(t *testing.T) {
	t.Parallel()
	if peer.Software(*brokerFlag) == peer.Kafka {
		t.Log("it is Highwater's messages that are followed")
		return
	}
	c := newCluster(t, "metadata.log.max.record.bytes.between.snapshots=2000")
	for i, d := range memberDamages {
		t.Run(d.name, func(t *testing.T) {
			n := c.Nodes[i%3]
			name := fmt.Sprintf("t-%d", i)
			create := func(name string) {
				createReplicated(t, c.Nodes[(i+1)%3].Addr(), name, 1, 2)
			}
			create(name)
			c.voting(n) // its log must reach into that of the node which has just fetched a snapshot
			snapshots := filepath.Join(n.Data(), "__cluster_metadata-0", "*.checkpoint")
			wait.Until(t, "a snapshot", func() bool {
				files, err := filepath.Glob(snapshots)
				return err != nil || len(files) > 1
			})
			end := n.Stop
			if d.killed {
				end = n.Kill
			}
			if err := end(); err != nil {
				t.Fatal(err)
			}
			d.do(t, n.Data(), "")
			create(name + "-missed")
			if strings.HasPrefix(d.name, "quorum-state") {
				repair(t, n, d.says)
				if _, err := n.Start(); err != nil {
					t.Fatalf("the fix doesn't help: %v", err)
				}
			} else {
				c.startDamaged(t, n, d.says)
			}
			c.voting(n)
			if got := len(topicsOf(t, n)); got != 2*(i+1) {
				t.Errorf("the node has %d topics, want %d", got, 2*(i+1))
			}
		})
	}
}

// TestQuorumDamageBesideKafka damages a controller whose two peers run Apache Kafka.
func TestQuorumDamageBesideKafka(t *testing.T) {
	onlyNightly(t)
	for _, dynamic := range []bool{false, true} {
		t.Run(fmt.Sprint("dynamic=", dynamic), func(t *testing.T) {
			theirs := member{software: peer.Kafka, roles: controller}
			m := layout{members: []member{{software: peer.Highwater, roles: both}, theirs, theirs}, dynamic: dynamic}.start(t)
			n := m.members[0]
			createReplicated(t, n.Addr(), "kept", 1, 1)
			m.must(n.Stop())
			on("{ONE}/__cluster_metadata-0/*.log", flip(0.5))(t, n.Data(), "")
			m.startDamaged(t, n, `\.log is corrupt`)
			wait.Until(m.t, "the controller's vote", func() bool { return strings.Contains(n.Output(), "has caught up and votes again") })
			if got := topicsOf(t, n); len(got) != 1 {
				t.Errorf("topics: %v", got)
			}
		})
	}
}

// TestQuorumDamageLosesNothing repairs a controller while the only other one with a committed
// change is down. The repaired controller has forgotten the change, and must not elect a leader
// that doesn't have it.
func TestQuorumDamageLosesNothing(t *testing.T) {
	t.Parallel()
	if peer.Software(*brokerFlag) == peer.Kafka {
		t.Log("Kafka has no protection against this")
		return
	}
	c := newCluster(t)
	has, damaged, lags := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	do(lags.Stop())
	createReplicated(t, has.Addr(), "precious", 1, 1)
	do(damaged.Stop())
	on("{ONE}/__cluster_metadata-0/*.log", flip(0.5))(t, damaged.Data(), "")
	do(has.Kill())
	repair(t, damaged, `\.log is corrupt`)
	started := make(chan error, 2)
	for _, n := range []peer.Node{damaged, lags} { // they can't serve yet
		go func() { _, err := n.Start(); started <- err }()
	}
	for begin := time.Now(); time.Since(begin) < 6*time.Second; pause(50 * time.Millisecond) {
		for _, n := range []peer.Node{damaged, lags} {
			if _, ok := describeQuorum(n); ok {
				t.Fatalf("node %d leads, although it doesn't have the last change", n.ID())
			}
		}
	}
	if _, err := has.Start(); err != nil {
		t.Fatal(err)
	}
	do(<-started)
	do(<-started)
	for _, n := range c.Nodes {
		c.voting(n)
		if got := topicsOf(t, n); len(got) != 1 {
			t.Errorf("node %d has the topics %v", n.ID(), got)
		}
	}
}
