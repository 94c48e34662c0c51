package replica

import (
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replication"
)

// after collects what a step leaves to be done after the lock has been released.
type after struct {
	consumers, followers bool // which long polls to wake
	markFollowers        bool // their next fetches must visit the partition
	sync                 bool // the replica must be passed to Options.Sync
	storeStart           bool // the same for Options.StoreStart
	alter                *replication.ISRChange
}

// step calls f with the replica's lock held and then performs the actions that f has left in after.
// All changes to the leader's state, the log end offset and the role are made in a step. If f
// violates an invariant, step takes this replica offline to keep the other partitions available.
func (r *Replica) step(f func(*after) error) error {
	return r.stepLater(nil, f)
}

// stepLater is like step, but leaves the wake-ups in w, unless that is nil.
func (r *Replica) stepLater(w *Wakeups, f func(*after) error) error {
	r.mu.Lock()
	return r.stepAndUnlock(w, f)
}

// stepAndUnlock is stepLater for a caller that has acquired the lock.
func (r *Replica) stepAndUnlock(w *Wakeups, f func(*after) error) error {
	var own Wakeups
	if w == nil {
		w = &own
	}
	alter, err := r.callAndUnlock(w, f)
	own.Deliver()
	if alter != nil {
		r.set.opts.Alter(r, alter)
	}
	return err
}

// outline is what a fetch learns about a replica, besides its records.
type outline struct {
	role                 *role
	start, highWatermark kafka.Offset
}

func (r *Replica) outline() outline {
	return outline{r.role.Load(), r.Log().LogStartOffset(), r.highWatermark.Load()}
}

func (r *Replica) callAndUnlock(w *Wakeups, f func(*after) error) (*replication.ISRChange, error) {
	defer r.mu.Unlock()
	before := r.outline()
	a := &r.after
	*a = after{}
	if next := r.deposed.Load(); next != nil {
		r.followLocked(a, next)
	}
	err := r.guarded(a, f)
	now := r.outline()
	if failed := now.role.offline != before.role.offline; failed {
		a.consumers, a.followers = true, true
	}
	r.reviewHandover()
	r.watches.changed(a, now != before, w)
	if a.sync {
		w.syncs = append(w.syncs, r)
	}
	if a.storeStart {
		w.starts = append(w.starts, r)
	}
	return a.alter, err
}

// guarded calls f and converts a violated invariant into an error.
func (r *Replica) guarded(a *after, f func(*after) error) (err error) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		b, ok := p.(*invariant.Broken)
		if !ok {
			panic(p)
		}
		r.failLocked(b)
		err = kerr.KafkaStorageError.With("Partition %v is offline: %v", r.partition, b)
	}()
	return f(a)
}

// applyLocked applies the effects of a call to the leader. This is the only place where a leader's
// high watermark advances.
func (r *Replica) applyLocked(a *after, e replication.Effects) {
	if e.Advanced {
		if e.HighWatermark < r.highWatermark.Load() { // avoids allocating Check's arguments
			invariant.Check(false, "I1: high watermark of %v moves back to %d", r.partition, e.HighWatermark)
		}
		r.highWatermark.Store(e.HighWatermark)
		r.Log().SetHighWatermark(e.HighWatermark)
		r.acks.settle(e.HighWatermark, r.leader.CheckAck)
		a.consumers = true
	}
	if r.acks.impatient && r.leader.UnderMinISR() {
		r.acks.failImpatient(kerr.NotEnoughReplicasAfterAppend)
	}
	r.countISRLocked()
	r.settleDeletionsLocked()
	if e.Alter != nil { // a step may call the leader several times
		a.alter = e.Alter
	}
}

// resignLocked ends this broker's leadership. The appends that are waiting fail with why.
func (r *Replica) resignLocked(why error) {
	r.leader = nil
	r.served.Follow()
	r.unsynced.forgetEnds()
	r.acks.fail(why)
	r.unsynced.acks.fail(why)
}
