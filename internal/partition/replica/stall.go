package replica

// An append holds its replica's lock for as long as the disk takes. Some work goes through the
// replicas of all directories in turn: a follower's fetch, the leaders' ticks, and new metadata. If
// it waited for that lock, one stalled directory would stop the others. So on a broker with several
// directories, such work follows these rules:
//
//  1. It holds new appends back, so it waits only for the one under way.
//  2. If that takes long, the replica is stalled, and the work is postponed. A later piece of the
//     same kind replaces it, so nothing grows.
//  3. When the lock is free again, the postponed work runs before the next append. For metadata,
//     which needs Set.changing, appends wait only for dirhealth.PostponeWorkAfter.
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
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/vfs/dirhealth"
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
	removalWork work = -1 - iota
	alteredWork
	metadataWork
	livenessWork
	tickWork
	droppedWork
)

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

// ifNotStalled is unlessStalled for work that its caller repeats anyway.
func (r *Replica) ifNotStalled(f func()) bool { return r.unlessStalled(droppedWork, f, func() {}) }

// lockUnlessStalled acquires the replica's lock, or returns false.
func (r *Replica) lockUnlessStalled() bool {
	if r.stall == nil {
		r.mu.Lock()
		return true
	}
	return r.stall.abandoned.Load() == 0 && (r.mu.TryLock() || r.awaitLock())
}

// awaitLock lets another goroutine wait for the lock, because a wait for a mutex can't be given up.
// Only the first stalled replica of a directory is waited for, because the others may be thousands.
func (r *Replica) awaitLock() (locked bool) {
	s, inDir, patience := r.stall, &r.Log().Dir().Waits().Abandoned, dirhealth.PostponeWorkAfter
	if inDir.Load() > 0 {
		patience = 0
	}
	var decided atomic.Bool // by the side that comes first
	s.holds.Add(1)
	r.set.opts.Detach(patience, func() {
		defer s.release()
		r.mu.Lock()
		if !decided.Swap(true) {
			return // the caller takes the lock over
		}
		r.mu.Unlock()
		inDir.Add(-1)
		for _, p := range s.endWait() {
			if p.kind == metadataWork { // appends must not wait for Set.changing for long
				r.set.opts.Detach(dirhealth.PostponeWorkAfter, p.do)
			} else {
				p.do()
			}
		}
		r.watches.wakeAll()
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	locked = decided.Swap(true)
	if !locked {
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

// A directory is tried with a small change at most once in tryEvery. The value is a guess.
const tryEvery = 100 * time.Millisecond

// takesChanges reports whether a new replica can be created in a directory without a long wait. An
// idle directory may have frozen unnoticed, so it first gets a harmless change.
func (s *Set) takesChanges(d *Dir) bool {
	return !d.Waits().Troubled() && s.answers(d, func() { s.touch(d) })
}

// takesMoves is like takesChanges, but accepts a slow directory, because an operator has chosen it.
func (s *Set) takesMoves(d *Dir) bool {
	return !hangs(d) && s.answers(d, func() { s.touch(d) })
}

// takesRemovals is like takesMoves, but also tries a sync, as a removal does. A full directory is
// never left waiting, because a removal frees its space.
func (s *Set) takesRemovals(d *Dir) bool {
	return d.Space().Full() || (!hangs(d) && s.answers(d, func() {
		s.touch(d)
		_ = d.FS().SyncDir(d.Path()) // the removal meets the error again
	}))
}

// hangs reports whether calls to a directory are known to hang, and not only for lack of space.
func hangs(d *Dir) bool {
	waits := d.Waits().Abandoned.Load() > 0 || d.Waits().AppendsStalled.Load()
	return waits && !d.Space().Full()
}

func (s *Set) touch(d *Dir) {
	_ = d.FS().SetModTime(d.Path(), s.opts.Now()) // an error is an answer too
}

// answers reports whether try returns in time. If not, it counts as abandoned until it does.
func (s *Set) answers(d *Dir, try func()) bool {
	if s.opts.Detach == nil || s.opts.Now().Sub(d.TriedAt) < tryEvery {
		return true
	}
	waits := d.Waits()
	var decided atomic.Bool // by the side that comes first
	s.opts.Detach(dirhealth.PostponeChangesAfter, func() {
		waits.Begin()
		try()
		waits.End()
		if decided.Swap(true) {
			waits.Abandoned.Add(-1)
		}
	})
	answered := decided.Swap(true)
	d.TriedAt = s.opts.Now()
	if !answered {
		waits.Abandoned.Add(1)
	}
	return answered
}

// withoutStalled leaves out the partitions whose replica is stalled, and postpones their metadata.
// For replicas that are removed, see postponeRemoval.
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

// Removing a log needs its disk, and all later metadata would wait for that. So a replica in a
// stalled directory only leaves the set, and Review removes its log when the disk answers. If the
// process ends first, the next one treats the log like any whose removal it has missed.
//
// The removal can't be put off beyond an image that needs the log or its name. That image waits.
//
// The callers of the functions below must hold Set.changing.

// removal is a log whose replica has left the set. Its fate is decided at that moment.
type removal struct {
	dir    *Dir
	log    *storage.Log
	stop   func() // waits until the replica no longer uses the log
	remove func(*Dir, *storage.Log)

	mustKeep, intact bool
	entry            undelete.Topic // if mustKeep
	offset           kafka.Offset   // of the image that has removed the replica
}

// mayOutlast reports whether an image can be applied while the log is still there.
func (m *removal) mayOutlast(image *metadata.Image, self kafka.BrokerID) bool {
	tp := m.log.Partition()
	if t := image.Topic(tp.Topic); t != nil {
		if p, exists := t.Partition(tp.Partition); exists && p.HasReplica(self) {
			return false
		}
	}
	if !m.mustKeep {
		return true
	}
	entry, stillKept := undelete.Get(image, m.log.TopicID())
	restored := image.TopicByID(m.log.TopicID()) != nil
	return stillKept && entry.Epoch == m.entry.Epoch && !restored
}

// postponeRemoval takes the place of deleteLog if the directory is stalled, and reports that.
func (s *Set) postponeRemoval(r *Replica, why error, remove func(*Dir, *storage.Log)) bool {
	if hasOtherLogs := r.movesTo() != nil || len(r.cancelled) > 0; r.stall == nil || hasOtherLogs {
		return false
	}
	log, image := r.Log(), s.Image()
	m := &removal{
		dir: s.dirs.Of(log), log: log, remove: remove,
		mustKeep: s.mustKeep(log), intact: !s.ledger.Doubts(r.key()), offset: image.Provenance().Offset,
	}
	m.entry, _ = undelete.Get(image, r.topicID)
	if !m.dir.Online() || !m.mayOutlast(image, s.opts.ID) {
		return false
	}
	m.stop = sync.OnceFunc(func() { r.stop(why) })
	if r.unlessStalled(removalWork, m.stop, m.stop) && s.takesRemovals(m.dir) {
		return false
	}
	r.removed.Store(true)
	r.depose(&role{leader: kafka.NoBroker, epoch: r.role.Load().epoch})
	r.following()
	s.ledger.Forget(r.key())
	s.removals = append(s.removals, m)
	s.opts.Note("log will be removed when its stalled directory answers", r.partition, nil)
	return true
}

// finishRemovals removes the logs that are due, however long that takes.
func (s *Set) finishRemovals(due func(*removal) bool) {
	s.removals = slices.DeleteFunc(s.removals, func(m *removal) bool {
		if !due(m) {
			return false
		}
		m.stop()
		if wasKept := m.mustKeep && s.keep(m.dir, m.log, m.intact); !wasKept {
			m.remove(m.dir, m.log)
		}
		return true
	})
}

// yetToKeep returns the oldest removal that will keep a log of a topic, or nil.
func (s *Set) yetToKeep(id kafka.TopicID) *removal {
	for _, m := range s.removals {
		if m.mustKeep && m.log.TopicID() == id {
			return m
		}
	}
	return nil
}
