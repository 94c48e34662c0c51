package replica

// An append holds its replica's lock for as long as the disk takes. Some work goes through the
// replicas of all directories in turn: a follower's fetch, the leaders' ticks, and new metadata. If
// it waited for that lock, one stalled directory would stop the others. So on a broker with several
// directories, such work follows these rules:
//
//  1. It holds new appends back, so it waits only for the one under way.
//  2. If that takes long, the replica is stalled, and the work is postponed. A later piece of the
//     same kind replaces it, so nothing grows.
//  3. When the lock is free again, the postponed work runs before the next append.
//  4. A stalled leader that the metadata replaces stops serving at once, and resigns before its
//     next step.

import (
	"cmp"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// stall has a replica's state for these rules. It is nil without Options.Detach.
type stall struct {
	holds     atomic.Int32 // no append begins unless this is 0
	abandoned atomic.Int32 // waits for the lock that were given up; changes need mu

	mu        sync.Mutex // taken last
	released  sync.Cond  // holds has become 0
	postponed []postponed
}

type postponed struct {
	kind work
	do   func()
}

// work is a kind of work that can be postponed. From 0 up, it is the fetch of that follower.
// Postponed work runs in descending order, so that no follower is judged by an old position.
type work kafka.BrokerID

const (
	alteredWork work = -1 - iota
	metadataWork
	livenessWork
	tickWork
)

// stallPatience is the wait for the first replica of a directory. There is none for the others,
// because they may be thousands. The value is a guess.
const stallPatience = 100 * time.Millisecond

func newStall() *stall {
	s := new(stall)
	s.released.L = &s.mu
	return s
}

// unlessStalled calls now, and keeps appends out meanwhile. If the replica is stalled, it postpones
// later instead, and returns false.
func (r *Replica) unlessStalled(kind work, now, later func()) bool {
	if r.stall == nil {
		now()
		return true
	}
	r.stall.holds.Add(1)
	defer r.stall.release()
	for !r.lockUnlessStalled() {
		if r.stall.postpone(kind, later) {
			return false
		}
	}
	r.mu.Unlock()
	now()
	return true
}

// nowOrAfterStall is unlessStalled for work that is the same at any time.
func (r *Replica) nowOrAfterStall(kind work, f func()) { r.unlessStalled(kind, f, f) }

// lockUnlessStalled acquires the replica's lock, or returns false.
func (r *Replica) lockUnlessStalled() bool {
	if r.stall == nil {
		r.mu.Lock()
		return true
	}
	return r.stall.abandoned.Load() == 0 && (r.mu.TryLock() || r.awaitLock())
}

// awaitLock lets another goroutine wait for the lock, because a wait for a mutex can't be given up.
func (r *Replica) awaitLock() (locked bool) {
	s, inDir, patience := r.stall, &r.Log().Dir().Waits().Abandoned, stallPatience
	if inDir.Load() > 0 {
		patience = 0
	}
	var decided atomic.Bool // by the side that comes first
	s.holds.Add(1)
	r.set.opts.Detach(patience, func() {
		defer s.release()
		if r.mu.Lock(); !decided.Swap(true) {
			return // the caller takes the lock over
		}
		r.mu.Unlock()
		inDir.Add(-1)
		for _, p := range s.endWait() {
			if p.kind == metadataWork { // appends must not wait for Set.changing for long
				r.set.opts.Detach(stallPatience, p.do)
			} else {
				p.do()
			}
		}
		r.watches.wakeAll()
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if locked = decided.Swap(true); !locked {
		inDir.Add(1)
		s.abandoned.Add(1)
	}
	return locked
}

// postpone returns false if the stall has just ended.
func (s *stall) postpone(kind work, f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.abandoned.Load() == 0 {
		return false
	}
	s.postponed = slices.DeleteFunc(s.postponed, func(p postponed) bool { return p.kind == kind })
	s.postponed = append(s.postponed, postponed{kind, f})
	return true
}

// endWait ends an abandoned wait. The last one gets the postponed work.
func (s *stall) endWait() (due []postponed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.abandoned.Add(-1) == 0 {
		due, s.postponed = s.postponed, nil
		slices.SortFunc(due, func(a, b postponed) int { return cmp.Compare(b.kind, a.kind) })
	}
	return due
}

func (s *stall) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holds.Add(-1) == 0 {
		s.released.Broadcast()
	}
}

func (s *stall) awaitRelease() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.holds.Load() > 0 {
		s.released.Wait()
	}
}

// appendStep is stepLater for an append. It lets other work go first.
func (r *Replica) appendStep(w *Wakeups, f func(*after) error) error {
	for r.mu.Lock(); r.stall != nil && r.stall.holds.Load() > 0; r.mu.Lock() {
		r.mu.Unlock()
		r.stall.awaitRelease()
	}
	return r.stepAndUnlock(w, f)
}

// A directory gets tryPatience for a small change, at most once in tryEvery. Both are guesses.
const (
	tryPatience = time.Second
	tryEvery    = 100 * time.Millisecond
)

// takesChanges reports whether a new replica can be created in a directory without a long wait. An
// idle directory may have frozen unnoticed, so it first gets a harmless change.
func (s *Set) takesChanges(d *Dir) bool {
	waits := d.Waits()
	if s.opts.Detach == nil || waits.Troubled() || s.opts.Now().Sub(d.triedAt) < tryEvery {
		return !waits.Troubled()
	}
	var decided atomic.Bool // by the side that comes first
	s.opts.Detach(tryPatience, func() {
		waits.Begin()
		_ = d.FS().SetModTime(d.Path(), s.opts.Now()) // an error is an answer too
		if waits.End(); decided.Swap(true) {
			waits.Abandoned.Add(-1)
		}
	})
	answered := decided.Swap(true)
	if d.triedAt = s.opts.Now(); !answered {
		waits.Abandoned.Add(1)
	}
	return answered
}

// withoutStalled leaves out the partitions whose replica is stalled, and postpones their metadata.
// Removing a replica needs its disk, so that waits.
func (s *Set) withoutStalled(t *topic, partitions iter.Seq2[int32, metadata.Partition]) iter.Seq2[int32, metadata.Partition] {
	return func(yield func(int32, metadata.Partition) bool) {
		more := true
		for id, p := range partitions {
			apply := func() { more = yield(id, p) }
			if r := t.get(id); r == nil || r.stall == nil || !p.HasReplica(s.opts.ID) {
				apply()
			} else if !r.unlessStalled(metadataWork, apply, r.catchUp) && p.Leader != s.opts.ID {
				r.depose(&role{leader: p.Leader, epoch: p.LeaderEpoch})
			}
			if !more {
				return
			}
		}
	}
}

// depose makes a stalled leader refuse requests, so that its clients move on.
func (r *Replica) depose(next *role) {
	if r.role.Load().leads && r.deposed.CompareAndSwap(nil, next) {
		r.following()
		r.watches.wakeAll()
	}
}

// catchUp applies the newest metadata and configuration after a stall.
func (r *Replica) catchUp() {
	s := r.set
	s.changing.Lock()
	defer s.changing.Unlock()
	if current, _ := s.LookupID(r.topicID, r.partition.Partition); current != r {
		return
	}
	now := s.opts.Now()
	c := s.opts.Config(s.Image(), r.partition.Topic)
	r.applyAgain(now)
	r.applyConfig(now, &c)
	r.applyRacks(now)
	r.following()
}

// applyAgain applies the partition's state in the newest image. The caller holds Set.changing.
func (r *Replica) applyAgain(now time.Time) {
	image := r.set.Image()
	if p, exists := r.state(); exists {
		r.set.applyTopic(now, image, image.TopicByID(r.topicID), func(yield func(int32, metadata.Partition) bool) {
			yield(r.partition.Partition, p)
		})
	}
}
