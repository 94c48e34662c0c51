package replica

// With flush.messages, records must be synced before they count.
//
// A leader doesn't sync in the append. It serves the records to its followers at once, and holds
// its acknowledgements and its high watermark at what it has synced. A follower writes a whole
// response, and syncs before its next request. So the replicas sync at the same time, and each sync
// covers all partitions that were written since the previous one.

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
)

// unsynced is what a leader's records wait for.
type unsynced struct {
	// requested is set from the call of Options.Sync until that sync has ended.
	requested atomic.Bool

	// These are guarded by Replica.mu.
	end  kafka.Offset // of the newest append that must be synced, or 0
	acks ackQueue
}

// requireSyncLocked holds the high watermark until the log is synced up to end.
func (r *Replica) requireSyncLocked(a *after, end kafka.Offset) {
	r.unsynced.end, a.sync = max(r.unsynced.end, end), true
	r.leader.Hold(r.Log().RecoveryPoint())
}

// SyncLeaders syncs the leaders that were passed to Options.Sync, and lets their records count.
func SyncLeaders(now func() time.Time, leaders []*Replica) {
	flush(leaders, func(synced []*Replica) {
		var w Wakeups
		at := now()
		for _, r := range synced {
			r.unsynced.requested.Store(false)
			_ = r.stepLater(&w, func(a *after) error { r.syncedLocked(a, at); return nil })
		}
		w.Deliver()
	})
}

func (r *Replica) syncedLocked(a *after, now time.Time) {
	if r.leader == nil {
		return
	}
	u, synced := &r.unsynced, r.Log().RecoveryPoint()
	for u.acks.n > 0 && u.acks.ring[u.acks.head].end <= synced {
		r.awaitCommitLocked(u.acks.pop())
	}
	if synced < u.end { // there were more appends, or the replica has moved to another directory
		r.requireSyncLocked(a, u.end)
	} else {
		u.end = 0
		r.leader.Release()
	}
	r.applyLocked(a, r.leader.Appended(r.leader.LogEnd(), now))
}

// SyncCopies syncs followers at once, so that SyncedPosition doesn't sync one after the other.
func SyncCopies(followers []*Replica) { flush(followers, func([]*Replica) {}) }

// SyncedPosition is like Position, but first syncs the records if flush.messages demands it,
// because a fetch confirms them to the leader.
func (r *Replica) SyncedPosition() (p Position, ok bool) {
	for p, ok = r.Position(); ok && r.Log().MustFlush(); p, ok = r.Position() {
		SyncCopies([]*Replica{r})
	}
	return p, ok
}

// flush syncs the logs of replicas up to their current ends, and passes each to done as soon as its
// own sync has ended. A replica whose sync fails goes offline. One that moves to another directory
// meanwhile may remain unsynced.
func flush(replicas []*Replica, done func([]*Replica)) {
	if len(replicas) == 0 {
		return
	}
	type job struct {
		replica *Replica
		log     *storage.Log
		end     kafka.Offset
	}
	jobs, logs := make([]job, len(replicas)), make([]*storage.Log, len(replicas))
	for i, r := range replicas {
		logs[i] = r.Log()
		jobs[i] = job{r, logs[i], logs[i].EndOffset()}
	}
	for len(logs) > 0 {
		dir, n := logs[0].Dir(), 0
		for i, l := range logs {
			if l.Dir() == dir {
				logs[n], logs[i] = l, logs[n]
				n++
			}
		}
		dir.Syncer().FlushTogether(logs[:n])
		logs = logs[n:]
	}
	var covered []*Replica
	jobs = slices.DeleteFunc(jobs, func(j job) bool {
		if j.log.RecoveryPoint() < j.end {
			return false
		}
		covered = append(covered, j.replica)
		return true
	})
	done(covered)
	parallel := replicas[0].set.opts.Parallel
	if parallel == nil {
		parallel = inTurn
	}
	parallel(len(jobs), func(i int) {
		r, log := jobs[i].replica, jobs[i].log
		if err := log.FlushAwaited(jobs[i].end); err != nil {
			_ = r.step(func(*after) error {
				if r.Log() == log { // a move closes the old log
					r.failLocked(err)
				}
				return nil
			})
		}
		done([]*Replica{r})
	})
}

// inTurn is the default for Options.Parallel.
func inTurn(n int, f func(int)) {
	for i := range n {
		f(i)
	}
}
