package sim

import (
	"math/rand/v2"
	"time"
)

// This file contains the faults that make a healthy node look failed to some of the others.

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
