//go:build system

package chaos

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/test/peer"
)

var cutRounds = flag.Int("network-cuts", 0, "how many long and how many short network cuts there are; 0: 6 long ones with short sessions, and 12 short ones")

// inside is the environment variable set for a test running in its own network. Its value is the
// name prefix of the namespaces.
const inside = "CHAOS_NETWORK"

// networks numbers the networks of this process, whose tests may run in parallel.
var networks atomic.Int32

// inNetwork reruns the test in a network namespace with a bridge connecting one more namespace for
// each node. No packet can leave them. It returns true in the process running inside.
func inNetwork(t *testing.T, nodes int) bool {
	t.Helper()
	if os.Getenv(inside) != "" {
		return true
	}
	name := fmt.Sprintf("chaos%d.%d", os.Getpid(), networks.Add(1))
	add := func(ns string) {
		sh(t, "ip", "netns", "add", ns)
		t.Cleanup(func() { sh(t, "ip", "netns", "delete", ns) })
		sh(t, "ip", "-n", ns, "link", "set", "lo", "up")
	}
	hub := name + "-hub"
	add(hub)
	sh(t, "ip", "-n", hub, "link", "add", "bridge", "type", "bridge")
	sh(t, "ip", "-n", hub, "address", "add", "10.77.0.254/24", "dev", "bridge")
	sh(t, "ip", "-n", hub, "link", "set", "bridge", "up")
	for id := 1; id <= nodes; id++ {
		ns, port := fmt.Sprintf("%s-%d", name, id), fmt.Sprintf("node%d", id)
		add(ns)
		sh(t, "ip", "-n", hub, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", ns)
		attach(t, hub, ns, id)
	}
	// `ip netns exec` would hide the control groups behind a new /sys.
	enter := []string{"nsenter", "--net=/var/run/netns/" + hub, "unshare", "--mount", "--propagation=slave"}
	c := command(t.Context(), slices.Concat(enter, os.Args, []string{"-test.run=^" + t.Name() + "$", "-test.v"}))
	c.Env = append(os.Environ(), inside+"="+name)
	// The kernel sends the signal when the thread that started the process exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	c.Stdout = t.Output()
	c.Stderr = c.Stdout
	if err := c.Run(); err != nil {
		t.Error(err)
	}
	return false
}

// attach connects a node's port to the bridge, and gives its other end the node's address.
func attach(t *testing.T, hub, ns string, id int) {
	t.Helper()
	sh(t, "ip", "-n", hub, "link", "set", fmt.Sprintf("node%d", id), "master", "bridge", "up")
	sh(t, "ip", "-n", ns, "address", "add", fmt.Sprintf("10.77.0.%d/24", id), "dev", "eth0")
	sh(t, "ip", "-n", ns, "link", "set", "eth0", "up")
}

// places returns the namespaces that the nodes run in. `ip netns exec` would give each node a copy
// of all mounts, which would keep the disks of the other nodes from being unmounted.
func places(nodes int) (out []peer.Place) {
	for id := 1; id <= nodes; id++ {
		out = append(out, peer.Place{Host: fmt.Sprintf("10.77.0.%d", id), Exec: []string{"nsenter", fmt.Sprintf("--net=/var/run/netns/%s-%d", os.Getenv(inside), id)}})
	}
	return out
}

// cut drops all packets from one node to another.
type cut struct{ from, to int }

// between returns the cuts that disconnect some nodes from some others, in both directions.
func between(some, others []peer.Node) (out []cut) {
	for _, a := range some {
		for _, b := range others {
			out = append(out, cut{a.ID(), b.ID()}, cut{b.ID(), a.ID()})
		}
	}
	return out
}

// except returns all nodes but the given ones.
func except(all []peer.Node, nodes ...peer.Node) []peer.Node {
	return slices.DeleteFunc(slices.Clone(all), func(n peer.Node) bool { return slices.Contains(nodes, n) })
}

// randomCuts either disconnects a pair of nodes, in one or both directions, or isolates one node by
// dropping its incoming packets, its outgoing packets, or both.
func randomCuts(rng *rand.Rand) []cut {
	if rng.IntN(5) < 3 {
		return oneWay(rng)
	}
	return bothWays(rng)
}

// oneWay drops the packets from one node to another, or all outgoing or all incoming packets of one
// node.
func oneWay(rng *rand.Rand) []cut {
	a, b, c := shuffled(rng)
	return [][]cut{{{a, b}}, {{a, b}, {a, c}}, {{b, a}, {c, a}}}[rng.IntN(3)]
}

// bothWays disconnects a pair of nodes, or one node from both others.
func bothWays(rng *rand.Rand) []cut {
	a, b, c := shuffled(rng)
	return [][]cut{{{a, b}, {b, a}}, {{a, b}, {a, c}, {b, a}, {c, a}}}[rng.IntN(2)]
}

func shuffled(rng *rand.Rand) (a, b, c int) {
	order := rng.Perm(3)
	return order[0] + 1, order[1] + 1, order[2] + 1
}

// nft runs a script in the bridge's namespace, or in the one that a command prefix enters.
func nft(script string, prefix ...string) error {
	argv := append(slices.Clone(prefix), "nft", "-f", "-")
	c := exec.Command(argv[0], argv[1:]...)
	c.Stdin = strings.NewReader(script)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w\n%s", err, out)
	}
	return nil
}

// apply drops the packets specified by the cuts, and no others.
func apply(cuts ...cut) error {
	rules := ""
	for _, c := range cuts {
		rules += fmt.Sprintf("iifname node%d oifname node%d drop\n", c.from, c.to)
	}
	return filter(rules)
}

// filter replaces the rules for packets between nodes. They don't apply to the test's own packets.
func filter(rules string) error {
	return nft("add table bridge chaos\ndelete table bridge chaos\ntable bridge chaos {\nchain forward {\ntype filter hook forward priority 0;\n" + rules + "}\n}\n")
}

// TestShortCuts disconnects nodes for periods too short for a session with the usual timeout to
// expire.
func TestShortCuts(t *testing.T) {
	rounds := sized(12, 6)
	if *cutRounds > 0 {
		rounds = *cutRounds
	}
	if !inNetwork(t, 3) {
		return
	}
	if n := cutNetwork(t, rounds, 100*time.Millisecond, time.Second, nil); n > 0 {
		t.Errorf("%d brokers were fenced", n)
	}
}

// TestLongCuts disconnects nodes until sessions expire and other nodes take over.
func TestLongCuts(t *testing.T) {
	rounds, longest, properties := 6, 4*time.Second, shortSessions
	if *cutRounds > 0 {
		rounds, longest, properties = *cutRounds, 15*time.Second, nil
	}
	if inNetwork(t, 3) {
		cutNetwork(t, rounds, time.Second, longest, properties)
	}
}

// cutNetwork disconnects nodes from each other, while the client can still reach all of them. It
// returns how many times a broker was fenced.
func cutNetwork(t *testing.T, rounds int, shortest, longest time.Duration, properties []string) int {
	rng := random(t)
	c := newClusterAt(t, places(3), append([]string{"min.insync.replicas=1"}, properties...)...)
	l := c.load([]kind{fast}, "segment.bytes=4194304")
	var resumed, caughtUp []time.Duration
	for range rounds {
		cuts := randomCuts(rng)
		length := shortest + time.Duration(rng.Int64N(int64(longest-shortest)))
		err := apply(cuts...)
		pause(length)
		if err := errors.Join(err, apply()); err != nil {
			t.Fatal(err)
		}
		took := l.progress("after a cut")
		resumed, caughtUp = append(resumed, took), append(caughtUp, c.await(3))
		if took > 2*time.Second {
			t.Logf("after %v of %v the next write took %v", length.Round(time.Millisecond), cuts, took.Round(time.Millisecond))
		}
		pause(time.Duration(rng.IntN(300)) * time.Millisecond)
	}
	fenced := fencings(t, c.Nodes[0])
	t.Logf("%d cuts of %v to %v; written to every partition after the end: %s; back in sync: %s; %d fencings", rounds, shortest, longest, spread(resumed), spread(caughtUp), fenced)
	l.finish()
	return fenced
}
