package replica

import (
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replication"
)

// after collects what a step leaves to be done after the lock has been released.
type after struct {
	consumers, followers bool // which long polls to wake
	alter                *replication.ISRChange
}

// step calls f with the replica's lock held and then performs the actions that f has left in after.
// All changes to the leader's state, the log end offset and the role are made in a step. If f
// violates an invariant, step takes this replica offline to keep the other partitions available.
func (r *Replica) step(f func(*after) error) error {
	a, watches, err := r.locked(f)
	for _, w := range watches {
		w.Notify()
	}
	if a.alter != nil {
		r.set.opts.Alter(r, a.alter)
	}
	return err
}

func (r *Replica) locked(f func(*after) error) (a after, watches []*Watch, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.role.Load().offline
	r.after = after{}
	err = r.guarded(&r.after, f)
	a = r.after
	if r.role.Load().offline != before {
		a.consumers, a.followers = true, true
	}
	return a, r.watchersLocked(a.consumers, a.followers), err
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
		r.followers.moved()
		a.consumers = true
	}
	if r.acks.impatient && r.leader.UnderMinISR() {
		r.acks.failImpatient(kerr.NotEnoughReplicasAfterAppend)
	}
	r.countISRLocked()
	r.settleDeletionsLocked()
	a.alter = e.Alter
}

// watchersLocked copies the list of watches to notify, allowing notifying them without holding the
// lock. It doesn't allocate if there are none.
func (r *Replica) watchersLocked(consumers, followers bool) []*Watch {
	n := 0
	if consumers {
		n += len(r.consumers)
	}
	if followers {
		n += len(r.followers)
	}
	if n == 0 {
		return nil
	}
	watches := make([]*Watch, 0, n)
	if consumers {
		watches = append(watches, r.consumers...)
	}
	if followers {
		watches = append(watches, r.followers...)
	}
	return watches
}
