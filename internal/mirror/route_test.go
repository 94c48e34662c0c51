package mirror

import (
	"fmt"
	"testing"
)

func TestRoute(t *testing.T) {
	f := func(from, to, topic, want string, lines ...string) {
		t.Helper()
		got := "none"
		if r, ok := configOf(t, lines...).Route(from, to, topic); ok {
			got = fmt.Sprint(r.Topic, " ", r.Flow, " ", r.From, " ", r.Upstream)
		}
		equal(t, got, want)
	}
	f("A", "B", "t", "A.t A->B 0 t")
	f("A", "B", "t", "none", "topics=u")
	f("B", "A", "A.t", "t A->B 1 t")
	f("B", "A", "A.C.t", "C.t A->B 1 C.t")
	f("B", "A", "C.t", "none")
	f("B", "A", "t", "none")
	f("B", "A", "t", "B.t B->A 0 t", "B->A.enabled=true")
	f("A", "B", "B.t", "t B->A 1 t") // although that flow is off now
	f("A", "B", "t", "t A->B 0 t", identity)
	f("B", "A", "t", "t A->B 1 t", identity)
	f("B", "A", "u", "none", identity, "topics=t")
}
