package sim

import (
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/controllerloop"
	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// controlling is the part of a process that package controllerloop has in a goroutine of its own.
type controlling struct {
	b       *broker
	decider *controllerloop.Decider
	// busy is when the goroutine has finished a long operation. Until then, everything else waits.
	busy time.Time
	// suspects is the newest list of package liveness, until the next turn takes it.
	suspects *liveness.Suspects
	// beats has the last heartbeat of each broker, and when it arrived.
	beats map[kafka.BrokerID]beat
	// asked is set while the controller handles a heartbeat that asks for fencing. Like Kafka, it
	// obeys even if the heartbeat was delayed and a newer one is already waiting.
	asked bool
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
			c.suspects = nil
			c.decider.Judge(*s)
		}
		return f()
	}
	c.b.in(c.busy.Sub(w.Now), func() error { return c.turn(f) })
	return nil
}

// decide passes a request to the controller. Like controllerloop.Loop, it notes the arrival of a
// heartbeat at once, and does the periodic work before the request.
func (c *controlling) decide(req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error)) error {
	n := c.b.n
	if q, ok := req.(*kmsg.BrokerHeartbeatRequest); ok {
		id, epoch := kafka.BrokerID(q.BrokerID), kafka.BrokerEpoch(q.BrokerEpoch)
		c.beats[id] = beat{n.c.w.Now, epoch, q.WantFence || q.WantShutdown}
		c.decider.BrokerHeard(id, epoch, n.clock())
	}
	if q, ok := req.(*kmsg.AlterPartitionRequest); ok {
		done = n.c.data.checkISRChange(q, done)
	}
	return c.turn(func() error {
		if err := c.decider.Tick(n.clock()); err != nil {
			return err
		}
		q, isBeat := req.(*kmsg.BrokerHeartbeatRequest)
		c.asked = isBeat && q.WantFence
		defer func() { c.asked = false }()
		return c.decider.Decide(n.clock(), req, x, deadline, done)
	})
}

// proposed checks that the controller fences no broker that sends heartbeats (D19).
func (c *controlling) proposed(records [][]byte) {
	n := c.b.n
	for _, value := range records {
		if id, _, _, err := schema.ReadFrameHeader(value); err != nil || id != schema.IDBrokerRegistrationChangeRecord {
			continue
		}
		m, _, err := schema.ReadFramed(schema.LogMetadata, value)
		r, ok := m.(*schema.BrokerRegistrationChangeRecord)
		if err != nil || !ok || r.Fenced <= 0 {
			continue
		}
		last := c.beats[kafka.BrokerID(r.BrokerID)]
		o := n.c.node(kafka.BrokerID(r.BrokerID))
		alive := o.up && o.broker.lifecycle.Epoch() == kafka.BrokerEpoch(r.BrokerEpoch) && o.broker.lifecycle.State() == lifecycle.Running
		if silent := n.c.w.Now.Sub(last.at); alive && !c.asked && !last.leave && last.epoch == kafka.BrokerEpoch(r.BrokerEpoch) && silent < n.c.data.cfg.Timeouts.Session && c.b.watch == nil {
			n.c.w.Fail("D19", "controller %d fences broker %d, whose last heartbeat arrived %v ago", n.id, r.BrokerID, silent)
		}
	}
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
