//go:build integration

package zookeeper

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"
)

var (
	interruptions = flag.Int("interruptions", 4, "how often TestInterruptions interrupts a migration")
	seed          = flag.Uint64("seed", 1, "for the kinds and moments of the interruptions; 0: a new one")
)

// interruption is something that happens in the middle of a move.
type interruption string

const (
	killController interruption = "a controller is killed"
	killBroker     interruption = "a broker is killed"
	killZooKeeper  interruption = "ZooKeeper is killed"
	turnBack       interruption = "the operator goes back"
)

// move is one action of the operator.
type move struct {
	name   string
	begin  func()        // returns while the action is under way
	span   time.Duration // about how long it is under way
	finish func()
	copies bool // begin returns when a controller has claimed ZooKeeper for the copy
	final  bool // there may be no way back once it has begun
}

// TestInterruptions interrupts migrations at random moments. Each migration has up to four
// interruptions. If it has several, one of them is right around the copy.
func TestInterruptions(t *testing.T) {
	s := *seed
	if s == 0 {
		s = rand.Uint64()
	}
	t.Logf("seed %d", s)
	rng := rand.New(rand.NewPCG(s, 0))
	kinds := []interruption{killController, killBroker, killZooKeeper, turnBack}
	left := slices.Repeat(kinds, *interruptions)[:*interruptions]
	rng.Shuffle(len(left), func(i, j int) { left[i], left[j] = left[j], left[i] })
	for i := 1; len(left) > 0; i++ {
		// Going back ends a migration.
		n := min(len(left), 4)
		if back := slices.Index(left[:n], turnBack); back >= 0 {
			n = back + 1
		}
		mine, own := left[:n], rand.New(rand.NewPCG(s, uint64(i)))
		left = left[n:]
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			newCluster(t, layout{brokerCount: 2, session: 6 * time.Second}).interrupted(own, mine)
		})
	}
}

// interrupted goes the way, with the interruptions in their order.
func (b *bed) interrupted(rng *rand.Rand, kinds []interruption) {
	way := b.way()
	var candidates []int
	for i, m := range way {
		if !m.copies && !(m.final && slices.Contains(kinds, turnBack)) {
			candidates = append(candidates, i)
		}
	}
	rng.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })
	// A single interruption is mostly the way back, which must also be tried away from the copy.
	chosen := candidates[:len(kinds)]
	if len(kinds) > 1 || rng.IntN(2) == 0 {
		chosen[0] = slices.IndexFunc(way, func(m move) bool { return m.copies })
	}
	slices.Sort(chosen)

	for i, m := range way {
		m.begin()
		if k := slices.Index(chosen, i); k >= 0 {
			delay := time.Duration(rng.Float64() * float64(m.span))
			pause(delay)
			b.logf("interruption: %s, %v after %s", kinds[k], delay.Round(time.Millisecond), m.name)
			if kinds[k] == turnBack {
				b.turnBack(m)
				break
			}
			b.strike(rng, kinds[k])
		}
		m.finish()
	}
	b.works()
	b.lostNothing()
}

// way returns the moves from ZooKeeper mode to the end of the migration.
func (b *bed) way() []move {
	way := []move{{
		name: "the start of the controllers", span: 2 * time.Second,
		begin:  func() { b.formatControllers(); b.startControllers(b.controllers...) },
		finish: func() { b.awaitStatus("waiting") },
	}}
	roll := func(m mode) {
		for _, n := range b.brokers {
			way = append(way, move{
				name: fmt.Sprintf("the stop of %s for %s", n.name, m), span: time.Second,
				begin: func() {
					n.wanted = false
					b.must(syscall.Kill(n.PID(), syscall.SIGTERM))
				},
				finish: func() { b.until("the exit of "+n.name, func() error { return unless(!n.runs(), "it runs") }) },
			}, move{
				name: fmt.Sprintf("the start of %s in %s", n.name, m), span: 8 * time.Second,
				begin:  func() { b.launchBroker(n, m) },
				finish: func() { b.serving(n); b.inSync() },
			})
		}
	}

	roll(migrating)
	last := &way[len(way)-1]
	launch := last.begin
	last.name, last.span, last.copies = "the claim for the copy", 50*time.Millisecond, true
	last.begin = func() { launch(); b.zk.awaitClaim() }

	way = append(way, move{
		name: "changes in dual write", span: 50 * time.Millisecond,
		begin:  func() { b.verify(); b.works(); b.changeEverything(); b.createTopic("fresh", 8) },
		finish: func() { b.learn("partition fresh-7"); b.verify(); b.works() },
	})
	roll(kraft)
	for i, n := range b.controllers {
		way = append(way, move{
			name: fmt.Sprintf("the start of %s without the flag", n.name), span: time.Second, final: true,
			begin: func() {
				if i == 0 {
					b.verify()
				}
				b.stop(n)
				b.configureController(n, kraft)
				b.startControllers(n)
			},
			finish: func() {},
		})
	}
	way[len(way)-1].finish = b.finalised
	return way
}

// strike kills a process, and starts it again a little later.
func (b *bed) strike(rng *rand.Rand, kind interruption) {
	b.t.Helper()
	down, pick := time.Duration(rng.Float64()*float64(4*time.Second)), rng.IntN(6)
	switch kind {
	case killZooKeeper:
		b.kill(b.zk.node)
		pause(down)
		b.zk.start()
	case killController:
		n := b.controllers[pick%len(b.controllers)]
		for _, c := range b.controllers {
			if active, _ := metric(c, "activecontrollercount"); active == 1 {
				n = c
			}
		}
		b.kill(n)
		pause(down)
		b.startControllers(n)
	case killBroker:
		n := b.brokers[pick%len(b.brokers)]
		stopping := !n.wanted
		b.kill(n)
		if !stopping {
			pause(down)
			b.launchBroker(n, n.mode)
			b.serving(n)
		}
	}
}

// turnBack goes back in the middle of a move. An operator would first have all brokers running, but
// the copy happens without one.
func (b *bed) turnBack(m move) {
	b.t.Helper()
	if !m.copies {
		m.finish()
	}
	for _, n := range b.brokers {
		if !n.runs() {
			b.roll(n.mode, n)
		}
	}
	b.goBack()
}
