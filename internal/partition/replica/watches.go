package replica

import (
	"sync"

	"github.com/highwater/highwater/internal/kafka"
)

// Watch registers a long poll for changes to one partition.
//
// Notify is called, without any lock, after a change that may be relevant to the reader: there is
// more to read, or this broker is no longer the leader. It may also be called spuriously.
type Watch struct {
	Notify func()
	// Moved, if not nil, is called before Notify, and also when only the high watermark, the log
	// start offset or the role changes. The next response should include the change, but it doesn't
	// end a long poll. Moved is called with locks held, so it must only set a flag.
	Moved func()
	// Log is true for a follower, which reads up to the log end offset, and false for a reader that
	// stops at the high watermark.
	Log bool
	// Session is set if the watch belongs to the fetch session of a follower.
	Session *Session
	// Once makes a consumer's watch rest from a call of Notify until Renew is called. A reader that
	// has died or paused then costs the appends nothing.
	Once bool

	replica *Replica
	refused bool
	resting bool
	at      int // index in its watchList, -1 if in none
}

// watches has the long polls of a replica. It has its own lock, which comes after the replica's, so
// that a poll can begin and end while an append waits for the disk.
type watches struct {
	mu sync.Mutex // also guards Watch.refused and Watch.resting
	// consumers watch the high watermark, followers the log end offset.
	consumers, followers watchList
}

// Watch registers w for changes. The caller must check the partition again afterwards because w
// isn't notified of a change between the caller's last check and this call.
func (r *Replica) Watch(w *Watch) {
	r.watches.mu.Lock()
	defer r.watches.mu.Unlock()
	w.replica = r
	r.watches.listOf(w).add(w)
}

// notify calls Notify. A watch with Once begins to rest only now. The request that has changed the
// partition may hang before it gets here, and other requests must still wake the reader then.
func (w *Watch) notify() {
	if w.Once {
		w.rest()
	}
	w.Notify()
}

func (w *Watch) rest() {
	x := &w.replica.watches
	x.mu.Lock()
	defer x.mu.Unlock()
	if w.at >= 0 {
		w.resting = true
		x.consumers.remove(w)
	}
}

// Renew makes a watch with Once report the next change. As after Watch, the caller must check the
// partition afterwards. It does nothing after Unwatch.
func (w *Watch) Renew() {
	if !w.Once {
		return
	}
	x := &w.replica.watches
	x.mu.Lock()
	defer x.mu.Unlock()
	if w.resting {
		w.resting = false
		x.consumers.add(w)
	}
}

// Unwatch ends the watch. Notify may still be running when it returns.
func (w *Watch) Unwatch() {
	r := w.replica
	if r == nil {
		return
	}
	w.count()
	r.watches.mu.Lock()
	defer r.watches.mu.Unlock()
	w.resting = false
	r.watches.listOf(w).remove(w)
}

func (x *watches) listOf(w *Watch) *watchList {
	if w.Log {
		return &x.followers
	}
	return &x.consumers
}

// changed adds the watches that a step wants to wake to w, and marks them. With moved, it marks
// the others too. The caller may hang at its next partition, so sessions must not depend on w.
func (x *watches) changed(a *after, moved bool, w *Wakeups) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if a.followers || a.markFollowers || moved {
		x.followers.moved()
	}
	if a.consumers || moved {
		x.consumers.moved()
	}
	if a.followers {
		w.watches = append(w.watches, x.followers...)
	}
	if a.consumers {
		w.watches = append(w.watches, x.consumers...)
	}
}

func (x *watches) wakeAll() {
	var w Wakeups
	x.changed(&after{consumers: true, followers: true}, true, &w)
	w.Deliver()
}

// watchList is unordered. Each Watch stores its index to allow removing it in O(1).
type watchList []*Watch

// moved calls Moved on every watch that has one.
func (l watchList) moved() {
	for _, w := range l {
		if w.Moved != nil {
			w.Moved()
		}
	}
}

func (l *watchList) add(w *Watch) {
	w.at = len(*l)
	*l = append(*l, w)
}

func (l *watchList) remove(w *Watch) {
	if w.at < 0 {
		return
	}
	last := len(*l) - 1
	(*l)[w.at] = (*l)[last]
	(*l)[w.at].at = w.at
	(*l)[last] = nil
	*l = (*l)[:last]
	w.at = -1
}

// SegmentsDeleted must be called after retention has shortened a log. That is no step, so the
// watches would miss the new start, and a standby would keep the records.
func (s *Set) SegmentsDeleted(p kafka.TopicPartition) {
	if r, err := s.Lookup(p.Topic, p.Partition); err == nil {
		r.watches.changed(new(after), true, nil)
	}
}
