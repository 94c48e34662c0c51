//go:build system

package chaos

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/test/peer"
)

var cutRounds = flag.Int("network-cuts", 0, "how many long and how many short network cuts there are; 0: 6 long ones with short sessions, and 12 short ones")

// inside is the environment variable set for a test running in its own network. Its value is the
// name prefix of the namespaces.
const inside = "CHAOS_NETWORK"

// inNetwork reruns the test in a network namespace with a bridge connecting three more namespaces,
// which no packet can leave. It returns true in the process running inside.
func inNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inside) != "" {
		return true
	}
	name := fmt.Sprintf("chaos%d", os.Getpid())
	t.Cleanup(func() {
		for _, s := range []string{"hub", "1", "2", "3"} {
			sh(t, "ip", "netns", "delete", name+"-"+s)
		}
	})
	for _, s := range []string{"hub", "1", "2", "3"} {
		sh(t, "ip", "netns", "add", name+"-"+s)
		sh(t, "ip", "-n", name+"-"+s, "link", "set", "lo", "up")
	}
	hub := name + "-hub"
	sh(t, "ip", "-n", hub, "link", "add", "bridge", "type", "bridge")
	sh(t, "ip", "-n", hub, "address", "add", "10.77.0.254/24", "dev", "bridge")
	sh(t, "ip", "-n", hub, "link", "set", "bridge", "up")
	for id := 1; id <= 3; id++ {
		ns, port := fmt.Sprintf("%s-%d", name, id), fmt.Sprintf("node%d", id)
		sh(t, "ip", "-n", hub, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", ns)
		sh(t, "ip", "-n", hub, "link", "set", port, "master", "bridge", "up")
		sh(t, "ip", "-n", ns, "address", "add", fmt.Sprintf("10.77.0.%d/24", id), "dev", "eth0")
		sh(t, "ip", "-n", ns, "link", "set", "eth0", "up")
	}
	args := append([]string{"netns", "exec", hub}, os.Args...)
	c := command(t.Context(), append([]string{"ip"}, append(args, "-test.run=^"+t.Name()+"$", "-test.v")...))
	c.Env = append(os.Environ(), inside+"="+name)
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := c.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
	return false
}

// places returns the namespaces that the nodes run in. `ip netns exec` would give each node a copy
// of all mounts, which would keep the disks of the other nodes from being unmounted.
func places() (out []peer.Place) {
	for id := 1; id <= 3; id++ {
		out = append(out, peer.Place{Host: fmt.Sprintf("10.77.0.%d", id), Exec: []string{"nsenter", fmt.Sprintf("--net=/var/run/netns/%s-%d", os.Getenv(inside), id)}})
	}
	return out
}

// cut drops all packets from one node to another.
type cut struct{ from, to int }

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

func nft(script string) error {
	c := exec.Command("nft", "-f", "-")
	c.Stdin = strings.NewReader(script)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w\n%s", err, out)
	}
	return nil
}

// apply drops the packets specified by the cuts, and no others.
func apply(cuts ...cut) error {
	script := "add table bridge chaos\ndelete table bridge chaos\ntable bridge chaos {\nchain forward {\ntype filter hook forward priority 0;\n"
	for _, c := range cuts {
		script += fmt.Sprintf("iifname node%d oifname node%d drop\n", c.from, c.to)
	}
	return nft(script + "}\n}\n")
}

// TestShortCuts disconnects nodes for periods too short for a session with the usual timeout to
// expire.
func TestShortCuts(t *testing.T) {
	rounds := 12
	if *cutRounds > 0 {
		rounds = *cutRounds
	}
	if !inNetwork(t) {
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
	if inNetwork(t) {
		cutNetwork(t, rounds, time.Second, longest, properties)
	}
}

// cutNetwork disconnects nodes from each other, while the client can still reach all of them. It
// returns how many times a broker was fenced.
func cutNetwork(t *testing.T, rounds int, shortest, longest time.Duration, properties []string) int {
	rng := random(t)
	c := newClusterAt(t, places(), append([]string{"min.insync.replicas=1"}, properties...)...)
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
		took := l.progress("after a cut", time.Minute)
		resumed, caughtUp = append(resumed, took), append(caughtUp, c.await(3, time.Minute))
		if took > 2*time.Second {
			t.Logf("after %v of %v the next write took %v", length.Round(time.Millisecond), cuts, took.Round(time.Millisecond))
		}
		pause(time.Duration(rng.IntN(300)) * time.Millisecond)
	}
	fenced := fencings(t, c.nodes[0])
	t.Logf("%d cuts of %v to %v; written to every partition after the end: %s; back in sync: %s; %d fencings", rounds, shortest, longest, spread(resumed), spread(caughtUp), fenced)
	l.finish()
	return fenced
}
