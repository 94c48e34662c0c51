package node_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// These tests mostly wait for elections and heartbeats, so more run at a time than there are cores.
// Those that look for leaked goroutines run alone, before the others.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "6"); err != nil { // the command line wins
		panic(err)
	}
	m.Run()
}

// longSilence keeps a busy machine from looking like a failed node.
const longSilence = "highwater.failure.detection.silence.ms=8000\n"

// patient returns a context that only ends a test that hangs.
func patient(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	t.Cleanup(cancel)
	return ctx
}

// settle waits until the nodes have applied all metadata that is committed now.
func settle(t *testing.T, nodes ...*node.Node) {
	t.Helper()
	var all []probe.Node
	for _, n := range nodes {
		all = append(all, probe.Node{Addr: cmp.Or(n.Addr("PLAINTEXT"), n.Addr("CONTROLLER")), Applied: n.Applied})
	}
	probe.Settle(t, all...)
}

// awaitRegistrations waits until the nodes know each other. A start only waits until a broker knows
// itself. A client may thus miss a broker, and a change of features is refused until every
// controller has registered.
func awaitRegistrations(t *testing.T, nodes ...*node.Node) {
	t.Helper()
	if slices.Contains(nodes, nil) {
		return // its start has failed the test
	}
	for _, n := range nodes {
		for _, other := range nodes {
			what := fmt.Sprintf("node %d to know node %d", n.Config().NodeID, other.Config().NodeID)
			wait.Until(t, what, func() bool { return n.Knows(other) })
		}
	}
}
