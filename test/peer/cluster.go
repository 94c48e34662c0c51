package peer

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/probe"
)

// Cluster is a set of nodes in a test. Its methods end the test if they fail. Those that take nodes
// act on all of them at the same time, because a node may need the others for its quorum. Without
// arguments, they act on the whole cluster.
type Cluster struct {
	Nodes []Node
	// ClientOptions apply to each client that the cluster creates, also inside its methods.
	ClientOptions []kgo.Opt

	t           testing.TB // the test that a failure ends
	owner       testing.TB // the test whose end kills the nodes
	mu          sync.Mutex
	unreachable map[int]bool // by node ID; guarded by mu
}

// NewCluster formats nodes as CreateCluster does, and adopts them. It doesn't start them.
func NewCluster(t testing.TB, n int, o Options) *Cluster {
	t.Helper()
	if o.Home == "" {
		o.Home = t.TempDir()
	}
	nodes, err := CreateCluster(n, o)
	if err != nil {
		t.Fatal(err)
	}
	return Adopt(t, nodes...)
}

// Adopt returns a cluster of nodes that are killed at the end of the test. If the test has failed,
// the end of their output is logged. That includes the nodes that Open adds later.
func Adopt(t testing.TB, nodes ...Node) *Cluster {
	c := ClusterOf(t, nodes...)
	t.Cleanup(func() {
		for _, n := range nodes {
			if err := n.Kill(); err != nil {
				t.Error(err)
			}
		}
		if t.Failed() {
			for _, n := range c.Nodes {
				t.Logf("%s node %d at %s printed:\n%s", n.Software(), n.ID(), n.Addr(), tail(n.Output(), 4000))
			}
		}
	})
	return c
}

// ClusterOf returns a cluster of nodes that something else kills at the end of the test.
func ClusterOf(t testing.TB, nodes ...Node) *Cluster {
	return &Cluster{Nodes: nodes, t: t, owner: t, unreachable: map[int]bool{}}
}

// ReportTo makes failures end another test, such as a subtest that shares the cluster. The nodes
// still end with the test that created the cluster.
func (c *Cluster) ReportTo(t testing.TB) { c.t = t }

// Open adds a node for an existing directory, and doesn't start it. It replaces a stopped node with
// the same ID, for example to run another binary there.
func (c *Cluster) Open(e Existing) Node {
	c.t.Helper()
	n := Open(c.owner, e)
	switch i := c.index(e.ID); {
	case i < 0:
		c.Nodes = append(c.Nodes, n)
	case c.Nodes[i].PID() != 0:
		c.t.Fatalf("%s node %d is still running", c.Nodes[i].Software(), e.ID)
	default:
		c.Nodes[i] = n
	}
	c.SetReachable(n, true)
	return n
}

// Node returns the node with an ID.
func (c *Cluster) Node(id int) Node {
	c.t.Helper()
	i := c.index(id)
	if i < 0 {
		c.t.Fatalf("there is no node %d", id)
	}
	return c.Nodes[i]
}

// ByID returns the nodes with some IDs.
func (c *Cluster) ByID(ids ...int) (nodes []Node) {
	c.t.Helper()
	for _, id := range ids {
		nodes = append(nodes, c.Node(id))
	}
	return nodes
}

func (c *Cluster) index(id int) int {
	return slices.IndexFunc(c.Nodes, func(n Node) bool { return n.ID() == id })
}

// Addrs returns the address of each node's listener PLAINTEXT.
func (c *Cluster) Addrs() (addrs []string) {
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr())
	}
	return addrs
}

// Servers returns Addrs as a value of bootstrap.servers.
func (c *Cluster) Servers() string { return strings.Join(c.Addrs(), ",") }

// Configure appends "key=value" lines to a node's server.properties, for its next start. The last
// line for a key wins.
func (c *Cluster) Configure(n Node, properties ...string) {
	c.t.Helper()
	old, err := os.ReadFile(n.Config())
	must.Succeed(c.t, err)
	lines := append([]string{strings.TrimSuffix(string(old), "\n")}, properties...)
	must.Succeed(c.t, os.WriteFile(n.Config(), []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

// Each calls do for each node, and waits for all calls.
func (c *Cluster) Each(do func(Node) error, nodes ...Node) {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = c.Nodes
	}
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { errs[i] = do(n) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// Start starts nodes, and waits until they respond.
func (c *Cluster) Start(nodes ...Node) {
	c.t.Helper()
	c.Each(func(n Node) error { _, err := n.Start(); return err }, nodes...)
}

// Stop stops nodes with SIGTERM.
func (c *Cluster) Stop(nodes ...Node) {
	c.t.Helper()
	c.Each(Node.Stop, nodes...)
}

// Kill ends nodes with SIGKILL.
func (c *Cluster) Kill(nodes ...Node) {
	c.t.Helper()
	c.Each(Node.Kill, nodes...)
}

// Freeze sends SIGSTOP to nodes, and waits until all of their threads stand still. They count as
// unreachable from then on.
func (c *Cluster) Freeze(nodes ...Node) {
	c.t.Helper()
	c.Each(func(n Node) error {
		c.SetReachable(n, false)
		pid, err := signal(n, syscall.SIGSTOP)
		if err != nil {
			return err
		}
		for {
			if _, err := syscall.Wait4(pid, nil, syscall.WUNTRACED, nil); !errors.Is(err, syscall.EINTR) {
				return err
			}
		}
	}, nodes...)
}

// Thaw lets frozen nodes go on.
func (c *Cluster) Thaw(nodes ...Node) {
	c.t.Helper()
	c.Each(func(n Node) error {
		_, err := signal(n, syscall.SIGCONT)
		c.SetReachable(n, true)
		return err
	}, nodes...)
}

func signal(n Node, s syscall.Signal) (pid int, err error) {
	pid = n.PID()
	if pid == 0 { // the signal would go to the test's own process group
		return 0, fmt.Errorf("%s node %d has exited", n.Software(), n.ID())
	}
	return pid, syscall.Kill(pid, s)
}

// SetReachable records whether a node can take part, for example after a test has cut its network.
func (c *Cluster) SetReachable(n Node, reachable bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreachable[n.ID()] = !reachable
}

// IsLive reports whether a node runs and is reachable.
func (c *Cluster) IsLive(n Node) bool {
	if n.PID() == 0 {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.unreachable[n.ID()]
}

// Live returns the nodes that run and are reachable.
func (c *Cluster) Live() []Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n Node) bool { return !c.IsLive(n) })
}

// Settle waits until every live node has applied the committed metadata. The nodes must be brokers.
func (c *Cluster) Settle() {
	c.t.Helper()
	var live []probe.Node
	for _, n := range c.Live() {
		live = append(live, probe.Node{Addr: n.Addr()})
	}
	probe.Settle(c.t, live...)
}
