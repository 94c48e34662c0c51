package replica

import (
	"sync/atomic"

	"github.com/highwater/highwater/internal/metadata"
)

// SyncState says whether producers may be waiting for a follower. It only chooses the fetcher, so a
// wrong value costs time, but no records. The metadata moves it into and out of the ISR, and the
// fetchers move it between the two states outside.
type SyncState struct{ state atomic.Int32 }

const (
	inISR      int32 = iota
	catchingUp       // outside the ISR, and not known to have reached the leader's high watermark
	joining          // outside the ISR, but the leader may already wait for it
)

// SyncState returns the replica's relation to the ISR.
func (r *Replica) SyncState() *SyncState { return &r.syncState }

// CatchingUp reports whether no producer waits for the follower.
func (s *SyncState) CatchingUp() bool { return s.state.Load() == catchingUp }

// MarkCaughtUp records that the follower has reached the leader's high watermark. It reports
// whether CatchingUp has changed.
func (s *SyncState) MarkCaughtUp() bool { return s.state.CompareAndSwap(catchingUp, joining) }

// MarkBehind undoes MarkCaughtUp, unless the follower has joined the ISR. It reports whether
// CatchingUp has changed.
func (s *SyncState) MarkBehind() bool { return s.state.CompareAndSwap(joining, catchingUp) }

// updateSyncState must be called with each new state of the partition. It reports whether
// CatchingUp has changed.
func (r *Replica) updateSyncState(p *metadata.Partition) bool {
	if p.InISR(r.set.opts.ID) {
		return r.syncState.state.Swap(inISR) == catchingUp
	}
	return r.syncState.state.CompareAndSwap(inISR, catchingUp)
}
