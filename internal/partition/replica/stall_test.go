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

	if thaw(); !woken.Load() || write.state() != "open" {
		t.Fatalf("woken: %v; the write is %s", woken.Load(), write.state())
	}
	if _, err := w.fetch(r, 2, 1); err != nil || write.state() != "ok" {
		t.Errorf("fetch: %v; the write is %s", err, write.state())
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
