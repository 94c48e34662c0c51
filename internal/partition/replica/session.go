package replica

import (
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Session records the last request of a follower's fetch session. That request leaves out the
// partitions without changes, but it counts as a fetch of each of them.
type Session struct {
	mu       sync.Mutex
	follower kafka.BrokerID
	at       time.Time
}

// Note records a request.
func (f *Session) Note(follower kafka.BrokerID, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.follower, f.at = follower, now
}

func (f *Session) last() (kafka.BrokerID, time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.follower, f.at
}

// countSessionsLocked tells the leader of the requests that have left this partition out. Only an
// append can make them matter.
func (r *Replica) countSessionsLocked() {
	r.watches.mu.Lock()
	defer r.watches.mu.Unlock()
	for _, w := range r.watches.followers {
		w.countLocked()
	}
}

// count is countSessionsLocked for one watch. A stalled append has done that before it began.
func (w *Watch) count() {
	if r := w.replica; w.Session != nil && r.lockUnlessStalled() {
		defer r.mu.Unlock()
		w.countLocked()
	}
}

func (w *Watch) countLocked() {
	if leader := w.replica.leader; w.Session != nil && !w.refused && leader != nil {
		leader.StillFetching(w.Session.last())
	}
}

// SetRefused records whether the session's last read of the partition has failed. The requests
// after such a read don't count as fetches. Calls must not be concurrent.
func (w *Watch) SetRefused(refused bool) {
	if w.Session == nil || w.refused == refused {
		return
	}
	w.count()
	w.replica.watches.mu.Lock()
	defer w.replica.watches.mu.Unlock()
	w.refused = refused
}
