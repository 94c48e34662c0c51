package zksim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/sim"
)

const (
	clusterID = "c2ltdWxhdGVkLWNsdXN0ZQ"
	listener  = "INTERNAL"

	// The timeouts are shorter than Kafka's, which keeps a run short.
	sessionTimeout = 3 * time.Second // with ZooKeeper and with the quorum
	requestTimeout = 2 * time.Second
)

// Cluster is one run.
type Cluster struct {
	Stats map[string]int

	w       *sim.World
	rand    *rand.Rand
	version metadata.Version
	zk      *zooKeeper
	brokers []*broker // the first has the id 1
	quorum  *quorum   // nil unless controllers are formatted

	operator operator
	admin    admin
	faults   faults
	check    check
}

// New returns a cluster that runs with ZooKeeper.
func New(w *sim.World) *Cluster {
	c := &Cluster{Stats: map[string]int{}, w: w, rand: w.Rand("cluster")}
	c.version, _ = metadata.VersionFromName(pick(c.rand, "3.6-IV2", "3.9-IV0"))
	c.check = newCheck(c)
	c.zk = newZooKeeper(c)
	for id := range int32(3 + c.rand.IntN(2)) {
		c.brokers = append(c.brokers, newBroker(c, id+1))
	}
	c.admin.begin(c)
	c.faults.begin(c)
	c.operator.begin(c)
	return c
}

// Run returns the first violation, or nil once the operator is done.
func (c *Cluster) Run() error {
	for end := c.w.Now.Add(time.Hour); !c.operator.done; {
		if c.w.Now.After(end) {
			c.w.Fail("Z2", "the operator is not done after an hour")
		}
		if err := c.w.Run(c.w.Now.Add(time.Second)); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) count(what string) {
	c.Stats[what]++
	c.w.Log("%s", what)
}

func (c *Cluster) broker(id int32) *broker { return c.brokers[id-1] }

func (c *Cluster) chance(p float64) bool { return c.rand.Float64() < p }

func (c *Cluster) upTo(d time.Duration) time.Duration { return time.Duration(c.rand.Int64N(int64(d))) }

func (c *Cluster) latency() time.Duration {
	if c.chance(0.04) {
		return c.upTo(200 * time.Millisecond)
	}
	return c.upTo(4 * time.Millisecond)
}

func (c *Cluster) uuid() (id kafka.UUID) {
	for i := range id {
		id[i] = byte(c.rand.Uint32())
	}
	return id
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func without(ids []int32, drop func(int32) bool) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), drop)
}

func in(ids []int32) func(int32) bool {
	return func(id int32) bool { return slices.Contains(ids, id) }
}

// process is one life of a node. Its timers end with it.
type process struct {
	c     *Cluster
	ended bool
	cut   bool // it reaches no other node, but clients reach it
}

func (p *process) reachable() bool { return p != nil && !p.ended && !p.cut }

func (p *process) after(d time.Duration, f func()) {
	p.c.w.After(d, func() {
		if !p.ended {
			f()
		}
	})
}

// every calls f at random intervals of at most d.
func (p *process) every(d time.Duration, f func()) {
	p.after(d/4+p.c.upTo(d*3/4), func() {
		f()
		p.every(d, f)
	})
}

// call sends a request, and calls done once. If ok is false, the request may have had an effect.
func call[T any](from, to *process, handle func(answer func(T)), done func(answer T, ok bool)) {
	c, settled := from.c, false
	settle := func(d time.Duration, answer T, ok bool) {
		from.after(d, func() {
			if !settled {
				settled = true
				done(answer, ok)
			}
		})
	}
	var none T
	c.w.After(c.latency(), func() {
		if from.cut || !to.reachable() {
			settle(c.upTo(200*time.Millisecond), none, false)
			return
		}
		settle(requestTimeout, none, false)
		handle(func(answer T) {
			if !from.cut && to.reachable() {
				settle(c.latency(), answer, true)
			}
		})
	})
}
