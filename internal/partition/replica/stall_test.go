package replica

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// freeze holds a replica's lock, as an append to a stalled disk does. thaw returns when the replica
// has caught up.
func (w *world) freeze(r *Replica) (thaw func()) {
	var detached sync.WaitGroup
	w.set.opts.Now = func() time.Time { return t0 }
	w.set.opts.Detach = func(_ time.Duration, f func()) { detached.Go(f) }
	r.stall = newStall()
	r.mu.Lock()
	return func() {
		r.mu.Unlock()
		detached.Wait()
	}
}

func TestStalledReplicaHoldsUpNoFollower(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	write := appendTo(t, r, -1, batch(t, 1, 0, -1, 0))
	thaw := w.freeze(r)

	var woken atomic.Bool
	r.Watch(&Watch{Log: true, Notify: func() { woken.Store(true) }})
	leaving := &Watch{Log: true, Session: new(Session)}
	r.Watch(leaving)
	leaving.SetRefused(true)
	leaving.Unwatch()
	r.Tick(t0)
	w.set.ApplyLiveness(t0, []kafka.BrokerID{3}, nil)
	if out, err := w.fetch(r, 2, 1); err != nil || !out.NeedsFetch {
		t.Fatalf("fetch: %+v, %v", out, err)
	}
	if _, err := w.fetch(r, 3, 1); err == nil {
		t.Error("a broker without a replica was served")
	}

	// On a slow disk, the next append would stall the replica again before another fetch.
	next := make(chan string)
	go r.appendStep(nil, func(*after) error { next <- write.state(); return nil })
	go thaw()
	if state := <-next; state != "ok" || !woken.Load() {
		t.Errorf("at the next append, the write is %s; woken: %v", state, woken.Load())
	}
}

func TestStalledReplicaHoldsUpNoMetadata(t *testing.T) {
	w := newWorld(t)
	stalled := w.led(2)
	w.apply(partitionRecord(1, 1, 2, self))
	write := appendTo(t, stalled, -1, batch(t, 1, 0, -1, 0))
	_, firstEpoch := stalled.LeadsSince()
	elect := func(partition, leader int32) schema.Record {
		return change(1, partition, func(c *schema.PartitionChangeRecord) { c.Leader = leader })
	}
	thaw := w.freeze(stalled)

	w.apply(elect(0, 2), elect(1, self))
	if leads, _ := w.get("a", 1).Leads(); !leads {
		t.Error("the healthy replica doesn't lead")
	}
	if leads, _ := stalled.LeadsSince(); leads {
		t.Error("a coordinator would go on")
	}
	if err := appendTo(t, stalled, 1, batch(t, 1, 0, -1, 0)).err; !errors.Is(err, kerr.NotLeaderOrFollower) {
		t.Errorf("append to the replaced leader: %v", err)
	}
	w.config.MinISR = 2
	w.set.Configure(t0, w.set.Image(), "a")
	w.apply(elect(0, self))

	thaw()
	if leads, since := stalled.LeadsSince(); !leads || since != firstEpoch+2 || stalled.minISR != 2 {
		t.Errorf("leads: %v, since epoch %d, with min.insync.replicas %d", leads, since, stalled.minISR)
	}
	if _, err := write.ack.Result(); !errors.Is(err, kerr.NotLeaderOrFollower) {
		t.Errorf("the write from before the other leader is %s", write.state())
	}
}

func TestReplacedLeaderCommitsNothingAfterAStall(t *testing.T) {
	w := newWorld(t)
	r := w.led(2, 3)
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self, 2} }))
	write := appendTo(t, r, -1, batch(t, 1, 0, -1, 0))
	w.set.racks.Store(&kafka.RackRule{Min: 2, Racks: map[kafka.BrokerID]string{self: "a", 2: "a", 3: "b"}})
	w.set.applyRacks(t0)
	if _, err := w.fetch(r, 2, 1); err != nil || write.state() != "open" {
		t.Fatalf("fetch: %v; the write is %s", err, write.state())
	}
	thaw := w.freeze(r)
	// This image also ends the rule for racks.
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = 3, []int32{3} }))
	thaw()
	if _, err := write.ack.Result(); !errors.Is(err, kerr.NotLeaderOrFollower) {
		t.Errorf("the write is %s", write.state())
	}
	if p, ok := r.Position(); !ok || p.Leader != 3 {
		t.Errorf("it follows %+v", p)
	}
}

func TestStalledReplicaHoldsUpNoISRChange(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	write := appendTo(t, r, -1, batch(t, 1, 0, -1, 0))
	r.Tick(t0.Add(time.Hour))
	thaw := w.freeze(r)
	r.Altered(t0, w.alters[0], ISRResponse{ISR: []kafka.BrokerID{self}, PartitionEpoch: 1})
	if thaw(); write.state() != "ok" {
		t.Errorf("the write is %s", write.state())
	}
}

func TestNewReplicasAvoidAnIdleFrozenDirectory(t *testing.T) {
	m := newMover(t)
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	var hanging func()
	m.set.opts.Now = func() time.Time { return t0 }
	m.set.opts.Detach = func(_ time.Duration, f func()) {
		if hanging == nil {
			hanging = f // /a is tried first
		} else {
			f()
		}
	}
	f := func(want bool) {
		t.Helper()
		if a, b := m.set.takesChanges(m.dirs[0]), m.set.takesChanges(m.dirs[1]); a != want || !b {
			t.Errorf("/a takes changes: %v; /b: %v", a, b)
		}
	}
	f(false)
	f(false)
	hanging()
	f(true)
}

func TestImpairedLeaderDoesNotRelyOnItsMinISR(t *testing.T) {
	w := newWorld(t)
	w.config.MinISR = 3
	r := w.led(2, 3)
	for _, impaired := range []bool{false, true} {
		if w.dir.Waits().Impaired.Store(impaired); r.replaceableLocked() != impaired {
			t.Errorf("impaired: %v, but replaceable: %v", impaired, !impaired)
		}
	}
}

func TestStallCostsNoFollowerItsPlace(t *testing.T) {
	w := newWorld(t)
	r := w.led(2, 3)
	appendTo(t, r, 1, batch(t, 1, 0, -1, 0))
	thaw, late := w.freeze(r), t0.Add(time.Hour)
	r.Tick(late)
	w.set.ApplyLiveness(late, []kafka.BrokerID{3}, nil)
	w.set.ApplyLiveness(late, nil, nil)
	_, epoch := r.Leads()
	for _, id := range []kafka.BrokerID{2, 3} {
		if err := r.followerFetched(late, epoch, Reader{Follower: id, FollowerEpoch: -1}, ReadRequest{Offset: 1}, 1); err != nil {
			t.Fatal(err)
		}
	}
	if thaw(); len(w.alters) > 0 {
		t.Errorf("the leader proposes %+v", w.alters[0])
	}
}
