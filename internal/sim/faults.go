package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/testkit/clocktest"
)

// faults schedules all faults of the run until end.
func (c *RaftCluster) faults(end time.Time) {
	c.inject("crash", c.cfg.CrashEvery, end, c.crash)
	c.inject("stop", c.cfg.StopEvery, end, func(r *rand.Rand) { c.anyNode(r).restart() })
	c.inject("pause", c.cfg.PauseEvery, end, func(r *rand.Rand) {
		if n := c.victim(r); n.up {
			n.pause(upTo(r, longestFault))
		}
	})
	c.inject("partition", c.cfg.PartitionEvery, end, c.partition)
	c.inject("bridge", c.cfg.BridgeEvery, end, c.bridge)
	c.inject("replace", c.cfg.ReplaceEvery, end, func(r *rand.Rand) { c.replaceDisk(c.anyNode(r)) })
	c.inject("forget", c.cfg.ForgetEvery, end, func(r *rand.Rand) { c.forget(c.nodes[r.IntN(c.cfg.Voters)]) })
	c.inject("disk-error", c.cfg.DiskErrorEvery, end, c.diskError)
	c.inject("rot", c.cfg.RotEvery, end, c.rot)
	c.inject("restore", c.cfg.RestoreEvery, end, c.backUp)
	c.inject("step", c.cfg.StepEvery, end, c.stepClock)
	c.inject("roll", c.cfg.RollEvery, end, c.roll)
}

// longestFault limits pauses and partitions. It is twice the longest timeout of the quorum.
const longestFault = 6 * time.Second

// inject calls f at random times until end, on average once per period, or never if period is 0.
// Each call is a fault with its own name and its own random numbers, so Shrink can leave it out
// without changing the others.
func (c *RaftCluster) inject(kind string, period time.Duration, end time.Time, f func(*rand.Rand)) {
	if period == 0 {
		return
	}
	kind, count := c.name+kind, 0
	c.every(c.w.Rand(kind+" times").Int64N, period, end, func() {
		count++
		if name := fmt.Sprintf("%s-%d", kind, count); c.w.Fault(name) {
			f(c.w.Rand(name))
		}
	})
}

// upTo returns a random duration below d.
func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }

func (c *RaftCluster) anyNode(r *rand.Rand) *raftNode { return c.nodes[r.IntN(len(c.nodes))] }

// victim returns the leader half of the time, and otherwise any node.
func (c *RaftCluster) victim(r *rand.Rand) *raftNode {
	n := c.anyNode(r)
	if l := c.leader(); r.IntN(2) == 0 && l != nil {
		return l
	}
	return n
}

// crash ends the process of one node, or of all nodes at once.
func (c *RaftCluster) crash(r *rand.Rand) {
	victims := []*raftNode{c.victim(r)}
	if c.cfg.PowerCut && r.IntN(4) == 0 {
		victims = c.nodes
	}
	for _, n := range victims {
		if n.up {
			n.crash()
			n.startAfter(upTo(r, c.cfg.DownFor) + time.Millisecond)
		}
	}
}

// roll is one step of a rolling upgrade. It installs the new version on a node and restarts it,
// regardless of the state of the others.
func (c *RaftCluster) roll(r *rand.Rand) {
	old := slices.DeleteFunc(slices.Clone(c.nodes), func(n *raftNode) bool { return !n.old })
	if len(old) > 0 {
		n := old[r.IntN(len(old))]
		n.upgraded = true
		n.restart()
	}
}

// nodeSet has one bit for each node. The lowest one is for node 1.
type nodeSet int

func (n *raftNode) bit() nodeSet { return 1 << (n.id - n.c.cfg.IDOffset - 1) }

func (c *RaftCluster) everyone() nodeSet { return 1<<len(c.nodes) - 1 }

// partition isolates a single node, the leader, or a random set of nodes from the others. It blocks
// either both directions or only one.
func (c *RaftCluster) partition(r *rand.Rand) {
	kind, set := r.IntN(4), nodeSet(r.IntN(1<<len(c.nodes)))
	if l := c.leader(); kind == 1 && l != nil {
		set = l.bit()
	} else if kind == 0 {
		set = c.anyNode(r).bit()
	}
	c.separate(set, c.everyone()&^set, c.cfg.OneWay && kind%2 == 0, upTo(r, longestFault))
}

// bridge splits the nodes into two halves, except for one voter that still reaches both. With that
// voter, each half may have a majority.
func (c *RaftCluster) bridge(r *rand.Rand) {
	if c.cfg.Voters < 3 {
		return
	}
	var halves [2]nodeSet
	for i, index := range r.Perm(c.cfg.Voters)[1:] {
		halves[i%2] |= c.nodes[index].bit()
	}
	for _, n := range c.nodes[c.cfg.Voters:] {
		halves[r.IntN(2)] |= n.bit()
	}
	c.Stats["bridges"]++
	c.separate(halves[0], halves[1], false, upTo(r, longestFault))
}

// separate blocks the traffic from a to b for the duration d. Unless oneWay is set, it also blocks
// the other direction.
func (c *RaftCluster) separate(a, b nodeSet, oneWay bool, d time.Duration) {
	change := func(cut bool) {
		c.cut(a, b, cut)
		if !oneWay {
			c.cut(b, a, cut)
		}
	}
	c.w.Log("partition %b|%b for %v, one way %v", a, b, d, oneWay)
	change(true)
	c.w.After(d, func() {
		if !c.calm {
			c.w.Log("partition %b|%b over", a, b)
			change(false)
		}
	})
}

// cut blocks or restores the traffic from one set of nodes to another.
func (c *RaftCluster) cut(from, to nodeSet, cut bool) {
	for _, a := range c.nodes {
		for _, b := range c.nodes {
			if from&a.bit() != 0 && to&b.bit() != 0 {
				c.net.Cut(a.id, b.id, cut)
			}
		}
	}
}

// OutagesConfig selects the faults that make a healthy node look failed to some of the others. Each
// duration is the average time between two faults, or 0 for never.
type OutagesConfig struct {
	LinkEvery        time.Duration // the link between two nodes is cut
	ControllersEvery time.Duration // a broker loses the active controller, or all of them
	IsolateEvery     time.Duration // a node loses all other nodes, but not its clients
	RejectEvery      time.Duration // a firewall rejects connections to a listener
	ProxyEvery       time.Duration // a proxy in front of one or all listeners restarts
	HiccupEvery      time.Duration // a node pauses for about its silence
	FlapEvery        time.Duration // a node comes and goes
}

func drawOutages(r *rand.Rand) OutagesConfig {
	draw := func() time.Duration { return 2 * rarely(r) }
	return OutagesConfig{draw(), draw(), draw(), draw(), draw(), draw(), 2 * draw()}
}

const (
	longestRestart = 500 * time.Millisecond // of a proxy
	longestHiccup  = 2500 * time.Millisecond
)

var listeners = []string{brokerListener, controllerListener}

// outages schedules the faults until end.
func (c *RaftCluster) outages(o OutagesConfig, end time.Time) {
	inject := func(kind string, period time.Duration, f func(*rand.Rand, *raftNode)) {
		c.inject(kind, period, end, func(r *rand.Rand) {
			c.Stats[kind+" faults"]++
			f(r, c.anyNode(r))
		})
	}
	inject("link", o.LinkEvery, func(r *rand.Rand, n *raftNode) {
		c.separate(n.bit(), c.anyNode(r).bit()&^n.bit(), r.IntN(2) == 0, upTo(r, longestFault))
	})
	inject("controllers", o.ControllersEvery, func(r *rand.Rand, n *raftNode) {
		lost := c.controllers()
		if l := c.leader(); r.IntN(2) == 0 && l != nil {
			lost = l.bit()
		}
		c.separate(n.bit(), lost&^n.bit(), r.IntN(4) == 0, upTo(r, 2*longestFault))
	})
	inject("isolate", o.IsolateEvery, func(r *rand.Rand, n *raftNode) { n.isolate(upTo(r, longestFault)) })
	inject("reject", o.RejectEvery, func(r *rand.Rand, n *raftNode) {
		c.net.block(port{n.id, listeners[r.IntN(2)]}, upTo(r, 2*longestFault), r.IntN(2) == 0, errRefused)
	})
	inject("proxy", o.ProxyEvery, func(r *rand.Rand, n *raftNode) {
		behind := [][]*raftNode{{n}, c.nodes}[r.IntN(2)]
		c.restartProxy(r, behind, [][]string{listeners[:1], listeners[1:], listeners}[r.IntN(3)])
	})
	inject("hiccup", o.HiccupEvery, func(r *rand.Rand, n *raftNode) {
		if n.up {
			n.pause(upTo(r, longestHiccup))
		}
	})
	inject("flap", o.FlapEvery, func(r *rand.Rand, n *raftNode) {
		var at time.Duration
		for range 3 {
			away := time.Second + upTo(r, time.Second)
			c.w.After(at, func() {
				if !c.calm {
					n.isolate(away)
				}
			})
			at += away + upTo(r, 2*time.Second)
		}
	})
}

// controllers returns the nodes that are voters at the start.
func (c *RaftCluster) controllers() nodeSet { return 1<<c.cfg.Voters - 1 }

// isolate cuts the node off from all other nodes for some time. Clients still reach it.
func (n *raftNode) isolate(d time.Duration) { n.c.separate(n.bit(), n.c.everyone()&^n.bit(), false, d) }

// restartProxy closes all connections to some listeners. For a moment, new ones are refused, or
// taken and closed.
func (c *RaftCluster) restartProxy(r *rand.Rand, nodes []*raftNode, listeners []string) {
	d, how := upTo(r, longestRestart), []error{errRefused, errRefused, errDisconnected}[r.IntN(3)]
	for _, n := range nodes {
		for _, l := range listeners {
			c.net.block(port{n.id, l}, d, true, how)
		}
	}
}

// clock returns what time.Now would return on the node. Steps move only the wall clock.
func (n *raftNode) clock() time.Time {
	running := n.measure(n.c.w.elapsed)
	return clocktest.At(start.Add(n.offset+n.stepped+running), running)
}

// measure returns how long d takes according to the node's clock.
func (n *raftNode) measure(d time.Duration) time.Duration { return d + d*n.drift/time.Microsecond }

// when returns the time at which the node's clock has reached t.
func (n *raftNode) when(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	running := n.measure(n.c.w.elapsed) + t.Sub(n.clock())
	if n.drift == 0 {
		return start.Add(running)
	}
	return start.Add(running*time.Microsecond/(time.Microsecond+n.drift) + 1) // rounded up
}

// stepClock sets a node's wall clock forward or back, to at most an hour from its first setting.
func (c *RaftCluster) stepClock(r *rand.Rand) {
	n := c.victim(r)
	most := []time.Duration{time.Second, time.Minute, time.Hour}[r.IntN(3)]
	to := upTo(r, 2*most) - most
	c.w.Log("node %d: the wall clock steps by %v", n.id, to-n.stepped)
	if to > n.stepped {
		c.Stats["clocks set forward"]++
	} else {
		c.Stats["clocks set back"]++
	}
	n.stepped = to
}
