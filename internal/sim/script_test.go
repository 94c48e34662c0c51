package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

// script drives a cluster step by step. A violation ends it with a panic.
type script struct {
	*RaftCluster
	rand *rand.Rand
}

// endScript must be deferred by a script. It sets err to the first violation.
func (w *World) endScript(err *error) {
	if p := recover(); p != nil {
		w.failWith(p)
	}
	if v := w.Failed(); v != nil {
		*err = v
	}
	w.endTasks()
}

// must ends the script unless ok is set.
func (s script) must(ok bool, invariant, format string, args ...any) {
	if !ok {
		s.w.Fail(invariant, format, args...)
		panic(s.w.Failed())
	}
}

// pass lets time pass.
func (s script) pass(d time.Duration) {
	if err := s.w.Run(s.w.Now.Add(d)); err != nil {
		panic(err)
	}
}

func (s script) until(what string, done func() bool) {
	for end := s.w.Now.Add(time.Minute); !done(); s.pass(2 * time.Millisecond) {
		if s.w.Now.After(end) {
			s.must(false, "X1", "waited in vain for %s", what)
		}
	}
}

func (s script) serving() bool {
	return !slices.ContainsFunc(s.nodes, func(n *raftNode) bool { return n.up && n.broker.table == nil })
}
