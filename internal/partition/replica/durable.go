package replica

// With flush.messages, records must be synced before they count.
//
// A leader doesn't sync in the append. It serves the records to its followers at once, and holds
// its acknowledgements and its high watermark at what it has synced. A follower writes a whole
// response, and syncs before its next request. So the replicas sync at the same time, and each sync
// covers all partitions that were written since the previous one.

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/storage"
)

// unsynced is what a leader's records wait for. It is guarded by Replica.mu.
type unsynced struct {
	end       kafka.Offset // of the newest append that must be synced, or 0
	acks      ackQueue
	requested bool // the replica was passed to Options.Sync, and SyncLeaders hasn't finished with it
}

// requireSyncLocked holds the high watermark until the log is synced up to end.
func (r *Replica) requireSyncLocked(a *after, end kafka.Offset) {
	u := &r.unsynced
	u.end = max(u.end, end)
	r.leader.Hold(r.Log().RecoveryPoint())
	a.sync, u.requested = a.sync || !u.requested, true
}

// SyncLeaders syncs the leaders that were passed to Options.Sync, and lets their records count.
func SyncLeaders(now func() time.Time, leaders []*Replica) {
	flush(leaders)
	var w Wakeups
	at := now()
	for _, r := range leaders {
		_ = r.stepLater(&w, func(a *after) error { r.syncedLocked(a, at); return nil })
	}
	w.Deliver()
}

func (r *Replica) syncedLocked(a *after, now time.Time) {
	u := &r.unsynced
	if u.requested = false; r.leader == nil {
		return
	}
	synced := r.Log().RecoveryPoint()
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

// SyncCopies syncs followers whose unsynced records have reached flush.messages. Call it before a
// fetch reports their positions to the leader.
func SyncCopies(followers []*Replica) { flush(followers) }

// flush syncs the logs of replicas up to their current ends. A replica whose sync fails goes
// offline.
func flush(replicas []*Replica) {
	if len(replicas) == 0 {
		return
	}
	type job struct {
		replica *Replica
		log     *storage.Log
		end     kafka.Offset
		err     error
	}
	jobs, logs := make([]job, len(replicas)), make([]*storage.Log, len(replicas))
	for i, r := range replicas {
		logs[i] = r.Log()
		jobs[i] = job{replica: r, log: logs[i], end: logs[i].EndOffset()}
	}
	for len(logs) > 0 {
		dir, n := logs[0].Dir(), 0
		for i, l := range logs {
			if l.Dir() == dir {
				logs[n], logs[i] = l, logs[n]
				n++
			}
		}
		dir.FlushTogether(logs[:n])
		logs = logs[n:]
	}
	jobs = slices.DeleteFunc(jobs, func(j job) bool { return j.log.RecoveryPoint() >= j.end })
	parallel := replicas[0].set.opts.Parallel
	if parallel == nil {
		parallel = inTurn
	}
	parallel(len(jobs), func(i int) { jobs[i].err = jobs[i].log.FlushAwaited(jobs[i].end) })
	for _, j := range jobs {
		if r := j.replica; j.err != nil && !r.failSync(j.log, j.err) {
			flush([]*Replica{r})
		}
	}
}

// failSync takes the replica offline, unless it has moved to another directory, which closes log.
func (r *Replica) failSync(log *storage.Log, err error) (failed bool) {
	_ = r.step(func(*after) error {
		if failed = r.Log() == log; failed {
			r.failLocked(err)
		}
		return nil
	})
	return failed
}

// inTurn is the default for Options.Parallel.
func inTurn(n int, f func(int)) {
	for i := range n {
		f(i)
	}
}
