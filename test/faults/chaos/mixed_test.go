//go:build integration

package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// onlyNightly skips a test of a mixed cluster without -mixtures. TestReplaceKafka always runs.
func onlyNightly(t *testing.T) {
	t.Helper()
	if !*mixtures {
		t.Skip("make mixed runs it")
	}
}

// gentle is a load that leaves enough time for three JVMs.
var gentle = []kind{usual[0]}

// TestMixedQuorum has voters of both kinds in a quorum with static voters. The last node, which is
// Highwater's, follows, leads, is killed and returns. A node of one kind gets a snapshot from a
// leader of the other kind.
func TestMixedQuorum(t *testing.T) {
	onlyNightly(t)
	f := func(name string, second peer.Software) {
		t.Run(name, func(t *testing.T) {
			m := newMixture(t, false, member{software: peer.Kafka, roles: both}, member{software: second, roles: both}, member{software: peer.Highwater, roles: both})
			l := m.load(gentle)
			m.works(l, 3, "at first")
			for i, leads := range []string{"Kafka leads", "Highwater leads"} {
				leader, other := 1+2*i, 3-2*i
				m.snapshotFrom(leader, other)
				m.works(l, 3, leads)
			}
			n := m.members[2]
			if err := n.Kill(); err != nil {
				t.Fatal(err)
			}
			wait.Until(m.t, "another leader", func() bool { q := m.quorum(); return q != nil && q.LeaderID != 3 })
			m.works(l, 2, "after a kill")
			m.Start(n)
			m.await(3)
			m.works(l, 3, "at the end")
			m.finish(l)
		})
	}
	f("one of three", peer.Kafka)
	f("two of three", peer.Highwater)
}

// TestMixedControllers runs Kafka's brokers with Highwater's controllers. Brokers and controllers
// are killed and return. The brokers must serve their clients even while there is no controller.
func TestMixedControllers(t *testing.T) {
	onlyNightly(t)
	k, c := member{software: peer.Kafka, roles: broker}, member{software: peer.Highwater, roles: controller}
	m := newMixture(t, false, k, k, k, c, c, c)
	l := m.load(gentle)
	m.works(l, 3, "at first")
	active := m.members[m.state().LeaderID-1]
	if err := active.Kill(); err != nil {
		t.Fatal(err)
	}
	wait.Until(m.t, "another leader", func() bool { q := m.quorum(); return q != nil && int(q.LeaderID) != active.ID() })
	m.works(l, 3, "after the death of a controller")
	m.Start(active)
	for _, n := range m.members[3:] {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	l.progress("without controllers")
	m.Start(m.members[3:]...)
	m.works(l, 3, "after the return of the controllers")
	if err := m.Nodes[0].Kill(); err != nil {
		t.Fatal(err)
	}
	m.await(2)
	m.works(l, 2, "after the death of a broker")
	m.Start(m.Nodes[0])
	m.await(3)
	m.works(l, 3, "at the end")
	m.finish(l)
}

// TestMixedBrokers runs a Highwater broker among Kafka's, with Kafka's controller.
func TestMixedBrokers(t *testing.T) {
	onlyNightly(t)
	m := newMixture(t, false, member{software: peer.Kafka, roles: both}, member{software: peer.Kafka, roles: broker}, member{software: peer.Highwater, roles: broker})
	l := m.load(gentle)
	m.works(l, 3, "at first")
	m.namesKafkasBrokers("lag", "clients")
	for _, n := range m.Nodes[1:] {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
		m.await(2)
		m.works(l, 2, "without node "+n.Home()[strings.LastIndexByte(n.Home(), '/')+1:])
		m.Start(n)
		m.await(3)
	}
	m.works(l, 3, "at the end")
	m.finish(l)
}

// namesKafkasBrokers runs tools that only Highwater's brokers can answer.
func (m *mixture) namesKafkasBrokers(tools ...string) {
	for _, tool := range tools {
		c := peer.Tool(peer.Highwater, tool, "--bootstrap-server", m.Nodes[0].Addr())
		out, _ := c.CombinedOutput()
		for _, n := range m.Nodes {
			named := regexp.MustCompile(fmt.Sprintf(`(?i)broker %d\b.*runs Kafka`, n.ID())).Match(out)
			if named != (n.Software() == peer.Kafka) || c.ProcessState.ExitCode() != 1 {
				m.t.Errorf("%s about broker %d: %v\n%s", tool, n.ID(), c.ProcessState, out)
			}
		}
	}
}

// TestMixedVoters adds a controller to a quorum of the other kind's controllers, under load. The
// new controller leads and is removed. Then it gets an empty disk and is added again.
func TestMixedVoters(t *testing.T) {
	onlyNightly(t)
	f := func(name string, first, joining peer.Software) {
		t.Run(name, func(t *testing.T) {
			x := member{software: first, roles: both}
			m := newMixture(t, true, x, x, x, member{software: joining, roles: controller, joins: true})
			l := m.load(gentle)
			m.works(l, 3, "at first")
			n := m.members[3]
			voters := func() int {
				if q := m.quorum(); q != nil {
					return len(q.CurrentVoters)
				}
				return 0
			}
			// Ask the leader itself. A Kafka broker may forward the request to a former leader,
			// whose error doesn't make it look for the new one.
			quorumTool := func(args ...string) {
				t.Helper()
				var out []byte
				for range 20 {
					at := m.members[m.state().LeaderID-1].Controller()
					var err error
					if out, err = peer.Tool(first, "metadata-quorum", append([]string{"--bootstrap-controller", at}, args...)...).CombinedOutput(); err == nil {
						return
					}
					pause(time.Second) // the new voter may lag behind
				}
				t.Fatalf("metadata-quorum %v:\n%s", args, out)
			}
			add := func() {
				t.Helper()
				quorumTool("--command-config", n.Config(), "add-controller")
				wait.Until(m.t, "four voters", func() bool { return voters() == 4 })
			}
			remove := func() {
				t.Helper()
				quorumTool("remove-controller", "--controller-id", "4", "--controller-directory-id", property(t, filepath.Join(n.Data(), "meta.properties"), "directory.id"))
				wait.Until(m.t, "three voters", func() bool { return voters() == 3 })
			}
			add()
			m.lead(4)
			m.works(l, 3, "the new controller leads")
			remove()
			wait.Until(m.t, "another leader", func() bool { q := m.quorum(); return q != nil && q.LeaderID != 4 })
			m.works(l, 3, "without it")
			if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
			if err := os.RemoveAll(n.Data()); err != nil {
				t.Fatal(err)
			}
			if out, err := peer.Tool(joining, "storage", "format", "-t", peer.DefaultClusterID, "-c", n.Config(), "--no-initial-controllers").CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			m.Start(n)
			add()
			m.works(l, 3, "with an empty disk")
			m.finish(l)
		})
	}
	f("Highwater joins Kafka", peer.Kafka, peer.Highwater)
	f("Kafka joins Highwater", peer.Highwater, peer.Kafka)
}

// TestMixedUpgrade replaces static voters with dynamic ones, in a quorum with voters of both kinds.
// Then the nodes are restarted with new properties, one at a time. One of them keeps both the old
// and the new property.
func TestMixedUpgrade(t *testing.T) {
	onlyNightly(t)
	m := newMixture(t, false, member{software: peer.Kafka, roles: both}, member{software: peer.Kafka, roles: both}, member{software: peer.Highwater, roles: both})
	l := m.load(gentle)
	m.works(l, 3, "at first")
	for _, leader := range []int{1, 3} { // the second upgrade has nothing left to do
		m.lead(leader)
		// Voters of both kinds tell a new leader their versions after a few seconds.
		wait.For(t, "the upgrade", func() error {
			out, err := peer.Tool(peer.Kafka, "features", "--bootstrap-server", m.Nodes[0].Addr(), "upgrade", "--feature", "kraft.version=1").CombinedOutput()
			if err != nil && !strings.Contains(string(out), "not all of the voters support it") {
				t.Fatalf("%v\n%s", err, out)
			}
			return err
		})
	}
	for _, v := range m.state().CurrentVoters {
		if v.ReplicaDirectoryID == [16]byte{} {
			t.Errorf("voter %d has no directory ID", v.ReplicaID)
		}
	}
	var addrs []string
	for _, n := range m.members {
		addrs = append(addrs, n.Controller())
	}
	for i, n := range m.members {
		b, err := os.ReadFile(n.Config())
		if err != nil {
			t.Fatal(err)
		}
		text := string(b) + "controller.quorum.bootstrap.servers=" + strings.Join(addrs, ",") + "\n"
		if i != 1 {
			text = strings.Replace(text, "controller.quorum.voters=", "#", 1)
		}
		m.restart(n.ID(), func() { write(t, n.Config(), text) })
		m.await(3)
	}
	m.works(l, 3, "with new properties")
	m.finish(l)
}

// TestMixedTakeOver lets Highwater continue with the directory of one of Kafka's controllers and
// lead the quorum. Then Kafka continues with the same directory and leads.
func TestMixedTakeOver(t *testing.T) {
	onlyNightly(t)
	x := member{software: peer.Kafka, roles: both}
	m := newMixture(t, false, x, x, x)
	l := m.load(gentle)
	m.works(l, 3, "at first")
	for _, s := range []peer.Software{peer.Highwater, peer.Kafka} {
		if err := m.members[2].Stop(); err != nil {
			t.Fatal(err)
		}
		m.complaints(m.members[2])
		m.members[2] = peer.SameHome(t, m.members[2], s, "")
		m.Nodes[2] = m.members[2]
		m.Start(m.members[2])
		m.await(3)
		m.lead(3)
		m.works(l, 3, string(s)+" leads")
	}
	m.finish(l)
}

// property returns the value of a key in a properties file.
func property(t *testing.T, path, key string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for l := range strings.Lines(string(b)) {
		if v, ok := strings.CutPrefix(l, key+"="); ok {
			return strings.TrimSpace(v)
		}
	}
	t.Fatalf("%s has no %s", path, key)
	return ""
}
