package monitor

import (
	"strings"
	"testing"
)

// Neither a mistyped question nor an unknown state may lead to a yes.
func TestSafeRefuses(t *testing.T) {
	n := newTestNode(t)
	n.noController = true
	f := func(target, want string) {
		t.Helper()
		if got, ok := n.get(target); ok || !strings.Contains(got, want) {
			t.Errorf("%s: got %v and %s, want %q", target, ok, got, want)
		}
	}
	f("/safe/stop?broker=1", "the state of the cluster is unknown")
	f("/safe/stop", "broker is missing")
	f("/safe/stop?rack=a", "the state of the cluster is unknown")
	f("/safe/stop?rack=a&broker=x", "must be a number")
	f("/safe/stop?broker=1&brokers=2", `unknown parameter "brokers"`)
	f("/safe/drain?broker=-1", "must be a number")
	f("/safe/min-isr?value=1&value=2", "exactly one value")
}
