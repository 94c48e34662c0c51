package sim

import (
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/controllerloop"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// controlling is the part of a process that package controllerloop has in a goroutine of its own.
type controlling struct {
	b       *broker
	decider *controllerloop.Decider
	// busy is when the goroutine has finished a long operation. Until then, everything else waits.
	busy time.Time
	// suspects is the newest list of package liveness, until the next turn takes it.
	suspects *liveness.Suspects
	compared []liveness.Disks // from the last list that a turn has taken
	// beats has the last heartbeat of each broker, and when it arrived.
	beats   map[kafka.BrokerID]beat
	request kmsg.Request // the one that the controller is handling, or nil
	// delta and image are the metadata after the records that it has proposed, for the checks.
	delta *metadata.Delta
	image *metadata.Image
}

type beat struct {
	at    time.Time
	epoch kafka.BrokerEpoch
	leave bool // the broker asked to be fenced or to shut down
}

// turn runs f in the controller's goroutine: now, or after what keeps it busy.
func (c *controlling) turn(f func() error) error {
	w := c.b.n.c.w
	if !w.Now.Before(c.busy) {
		if s := c.suspects; s != nil {
			c.suspects, c.compared = nil, s.Disks
			c.decider.SetSuspects(*s)
		}
		return f()
	}
	c.b.in(c.busy.Sub(w.Now), func() error { return c.turn(f) })
	return nil
}

// lead tells the controller of a change of the quorum's leader.
func (c *controlling) lead(to *controllerloop.Leadership) error {
	return c.turn(func() error {
		if to.Local {
			c.delta, c.image = metadata.NewDelta(to.Image), to.Image
		}
		return c.decider.Lead(c.b.n.clock(), to)
	})
}

// decide passes a request to the controller. Like controllerloop.Loop, it notes the arrival of a
// heartbeat at once, and does the periodic work before the request.
func (c *controlling) decide(req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error)) error {
	n := c.b.n
	if q, ok := req.(*kmsg.BrokerHeartbeatRequest); ok {
		id, epoch := kafka.BrokerID(q.BrokerID), kafka.BrokerEpoch(q.BrokerEpoch)
		c.beats[id] = beat{n.c.w.Now, epoch, q.WantFence || q.WantShutdown}
		c.decider.HeartbeatArrived(id, epoch, n.clock())
	}
	if q, ok := req.(*kmsg.AlterPartitionRequest); ok {
		done = n.c.data.checkISRChange(q, done)
	}
	return c.turn(func() error {
		if err := c.decider.Tick(n.clock()); err != nil {
			return err
		}
		if q, ok := req.(*kmsg.ElectLeadersRequest); ok {
			c.countPreferred(q)
		}
		c.request = req
		defer func() { c.request = nil }()
		return c.decider.Decide(n.clock(), req, x, deadline, done)
	})
}

// overload keeps the active controller busy for some seconds, again and again.
func (d *partitions) overload(until time.Time) {
	d.c.inject("overload", d.cfg.BusyEvery, until, func(r *rand.Rand) {
		// Something that waits already must not be overtaken.
		if l := d.c.leader(); l != nil && !d.c.w.Now.Before(l.broker.busy) {
			l.broker.busy = d.c.w.Now.Add(time.Duration(r.Int64N(int64(longestFault))))
			d.c.w.Log("the controller of n%d is busy until %v", l.id, l.broker.busy.Sub(start))
			d.c.Stats["busy controllers"]++
		}
	})
}
