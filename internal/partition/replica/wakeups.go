package replica

import "slices"

// Wakeups collects the long polls and syncs that the steps of one request make due. Without it, the
// first partition would wake a fetch that leaves before the others are ready. The zero value is
// ready to use.
type Wakeups struct {
	watches []*Watch
	syncs   []*Replica
	starts  []*Replica
}

// Deliver notifies the watches, requests the syncs, and empties w. No lock may be held.
func (w *Wakeups) Deliver() {
	w.syncs = slices.DeleteFunc(w.syncs, func(r *Replica) bool { return r.unsynced.requested.Swap(true) })
	if len(w.syncs) > 0 {
		w.syncs[0].set.opts.Sync(w.syncs)
	}
	for _, r := range w.starts {
		if !r.starts.requested.Swap(true) {
			r.set.opts.StoreStart(r)
		}
	}
	for _, watch := range w.watches {
		watch.notify()
	}
	clear(w.watches)
	clear(w.syncs)
	clear(w.starts)
	w.watches, w.syncs, w.starts = w.watches[:0], w.syncs[:0], w.starts[:0]
}
