//go:build integration

package unfriendly

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

func pick[T any](random *rand.Rand, among ...T) T { return among[random.IntN(len(among))] }

// suffer is one round of faults. Afterwards all nodes run, and all clients have made progress. The
// replicas may still be catching up.
func (w *world) suffer() {
	must.Succeed(w.t, w.checkHealth())
	if w.random.IntN(6) == 0 {
		w.backup.crash()
	}
	w.stall(pick(w.random, w.primary().appAddrs...))
	w.stall(pick(w.random, w.seeds...))
	for range 2 {
		faults := pick(w.random, pick(w.random, w.apps...).clients...).faults()
		name := pick(w.random, slices.Sorted(maps.Keys(faults))...)
		faults[name]()
		w.note(name)
	}
	// The primary gets two of three kills.
	pick(w.random, append([]*site{w.primary()}, w.sites...)...).killSome()
	w.note("progress", w.awaitProgress().Round(time.Millisecond))
	w.checkCommitsStay()
}

// killSome kills one node, or sometimes two or all, and starts them again. S3 may fail meanwhile.
// If all nodes have this release, every other kill is a power failure, mostly of the whole site.
func (s *site) killSome() {
	w := s.w
	count, losesPower := pick(w.random, 1, 1, 1, 1, 1, 1, 2, 3), w.upgraded && w.random.IntN(2) == 0
	if losesPower {
		count = pick(w.random, 1, 2, 3, 3, 3)
	}
	staysDown := count == 1 && w.random.IntN(2) == 0
	if staysDown {
		s.await("doctor") // otherwise the others may be too few
	}
	if w.s3 != nil && w.random.IntN(3) == 0 {
		fault := pick(w.random, peer.S3Slow, peer.S3Down, peer.S3Failing)
		w.s3.Set(fault)
		defer w.s3.Set(peer.S3Healthy)
		w.note("S3 " + string(fault))
	}
	var victims []peer.Node
	for _, i := range w.random.Perm(len(s.Nodes))[:count] {
		victims = append(victims, s.Nodes[i])
	}
	must.Succeed(w.t, w.checkHealth())
	event := "killed node"
	if losesPower {
		event = "cut the power of node"
		s.cutPower(victims)
	} else {
		s.Kill(victims...)
	}
	for _, n := range victims {
		w.note(event, s.name, n.ID())
		w.saveOutput(n)
	}
	if staysDown {
		w.down = victims[0]
		w.note("progress without a node", w.awaitProgress().Round(time.Millisecond))
		w.down = nil
	}
	s.Start(victims...)
}

// checkHealth fails if a process has exited by itself, or a reader has got a wrong record.
func (w *world) checkHealth() error {
	processes := []peer.Node{w.backup.process}
	for _, s := range w.sites {
		processes = append(processes, s.Nodes...)
	}
	err := w.ledger.checkViolations()
	for _, n := range processes {
		if n.PID() == 0 && n != w.down {
			err = errors.Join(err, fmt.Errorf("the process in %s has exited by itself", n.Home()))
		}
	}
	return err
}
