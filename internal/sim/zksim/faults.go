package zksim

import (
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// moment is a point in a migration. Interruptions follow it closely.
type moment string

const (
	anyTime   moment = "any time"
	atRead    moment = "a read"
	atClaim   moment = "the claim"
	atCopy    moment = "the copy"
	atWrite   moment = "a write"
	atHalt    moment = "the halt"
	atRelease moment = "the release"
)

func momentOf(job *migration.Job) moment {
	has := func(kind znode.Kind, path string) bool {
		return slices.ContainsFunc(job.Commit, func(op znode.Op) bool { return op.Kind == kind && op.Path == path })
	}
	switch {
	case job.Read != nil || job.Confirm || job.Resume || job.Renew != nil:
		return atRead
	case job.Copy != nil:
		return atCopy
	case job.Halt:
		return atHalt
	case has(znode.Set, epochPath):
		return atClaim
	case has(znode.Delete, controllerPath) || has(znode.Delete, migrationPath):
		return atRelease
	}
	return atWrite
}

// interruption is a kind of fault. strike returns false if it is impossible right now.
type interruption struct {
	name   string
	strike func(c *Cluster) bool
}

var goBack = interruption{"the operator goes back", func(c *Cluster) bool { return c.operator.goBack() }}

var interruptions = []interruption{
	{"the active controller is killed", onLeader(func(q *quorum) { q.kill(q.leader.voter, q.c.downtime()) })},
	{"the active controller is deposed", onLeader(func(q *quorum) { q.depose(q.c.downtime()) })},
	{"all controllers are killed", onLeader(func(q *quorum) {
		for _, v := range q.voters {
			q.kill(v, q.c.downtime())
		}
	})},
	{"commits are slow", onLeader(func(q *quorum) { q.slowUntil = q.c.w.Now.Add(q.c.upTo(requestTimeout)) })},
	{"a broker is killed", onBroker(func(b *broker) { b.kill(b.c.downtime()) })},
	{"a broker is cut off", onBroker(func(b *broker) {
		b.cut = true
		b.after(b.c.downtime(), func() { b.cut = false })
	})},
	{"ZooKeeper is killed", func(c *Cluster) bool {
		c.zk.downUntil = c.w.Now.Add(c.downtime())
		return true
	}},
	{"ZooKeeper and the active controller are killed", onLeader(func(q *quorum) {
		q.c.zk.downUntil = q.c.w.Now.Add(q.c.downtime())
		q.kill(q.leader.voter, q.c.downtime())
	})},
	{"ZooKeeper's answer is lost", onLeader(func(q *quorum) { q.c.zk.loseAnswer = true })},
	{"/controller is deleted by hand", func(c *Cluster) bool {
		if !c.zk.up() || !c.zk.has(controllerPath) || c.operator.final {
			return false
		}
		c.check.byHand = c.check.byHand || c.zk.claimed()
		c.check.must(c.zk.commit(nil, c.zk.remove(controllerPath)...))
		return true
	}},
}

func onLeader(f func(*quorum)) func(*Cluster) bool {
	return func(c *Cluster) bool {
		ok := c.quorum != nil && c.quorum.leader != nil
		if ok {
			f(c.quorum)
		}
		return ok
	}
}

func onBroker(f func(*broker)) func(*Cluster) bool {
	return func(c *Cluster) bool {
		b := pick(c.rand, c.brokers...)
		ok := b.reachable()
		if ok {
			f(b)
		}
		return ok
	}
}

// downtime is as often below sessionTimeout as above it.
func (c *Cluster) downtime() time.Duration { return c.upTo(2 * sessionTimeout) }

// faults has the interruptions of a run.
type faults struct {
	c       *Cluster
	planned []*planned
	last    time.Time
	over    bool
}

type planned struct {
	interruption
	at    moment
	skip  int // occurrences of the moment
	delay time.Duration
}

func (f *faults) begin(c *Cluster) {
	f.c = c
	r := c.w.Rand("faults")
	plan := func(kind interruption, at moment) {
		p := &planned{interruption: kind, at: at, skip: pick(r, 0, 0, 0, 1)}
		limit := pick(r, 5*time.Millisecond, 50*time.Millisecond, 500*time.Millisecond)
		switch at {
		case anyTime:
			p.skip, limit = 0, time.Minute
		case atRead, atWrite:
			p.skip = r.IntN(60)
		}
		p.delay = time.Duration(r.Int64N(int64(limit)))
		f.planned = append(f.planned, p)
	}
	if r.IntN(3) > 0 {
		plan(goBack, pick(r, anyTime, atClaim, atCopy, atWrite, atWrite, atWrite))
	}
	// A run uses only some kinds, so that these meet each other more often.
	kinds := []interruption{pick(r, interruptions...), pick(r, interruptions...), pick(r, interruptions...), pick(r, interruptions...)}
	for range 2 + r.IntN(12) {
		plan(pick(r, kinds...), pick(r, anyTime, anyTime, atRead, atClaim, atClaim, atCopy, atWrite, atWrite, atHalt, atRelease, atRelease))
	}
	f.reach(anyTime)
}

func (f *faults) reach(at moment) {
	c := f.c
	for i, p := range f.planned {
		if p.at != at {
			continue
		}
		p.skip--
		if p.skip != -1 {
			continue
		}
		c.w.After(p.delay, func() {
			if !f.over && c.w.Fault(fmt.Sprint(i)) && p.strike(c) {
				f.last = c.w.Now
				c.count("interruption: " + p.name)
				c.count("interrupted at " + string(at))
			}
		})
	}
}

// afterClaim may kill a controller that has just taken the cluster from a broker again, and let the
// operator ask for the way back at once. Planned interruptions hardly ever meet this moment.
func (f *faults) afterClaim(t *term) {
	c, o := f.c, &f.c.operator
	control := o.control()
	inKRaftMode := slices.ContainsFunc(c.brokers, func(b *broker) bool { return b.mode == kraftMode || b.setting == kraftMode })
	if f.over || o.back || o.final || inKRaftMode || !control.Interrupted() {
		return
	}
	if c.w.Rand("claims").IntN(4) == 0 && c.w.Fault("claim") && o.goBack() {
		f.last = c.w.Now
		t.q.kill(t.voter, c.downtime())
		o.lastRead = control // the tool has found an active controller just before
		o.enter("asks for the way back", o.requestRollback)
		o.requestRollback()
	}
}
