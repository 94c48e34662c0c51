package replica

// An append holds its replica's lock for as long as the disk takes. Some work goes through the
// replicas of all directories in turn: a follower's fetch, the leaders' ticks, and new metadata. If
// it waited for that lock, one stalled directory would stop the others.
//
// So that work waits only briefly, and then passes the replica over. Each kind can afford that. A
// follower repeats its position, a tick comes again, and a later image contains the earlier ones.
// When the lock is free again, the replica catches up with the newest image, and wakes its readers.

import (
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/metadata"
)

// stall is the part of a Replica that concerns a lock that doesn't become free.
type stall struct {
	// abandoned counts the waits for the lock that were given up, and haven't ended yet.
	abandoned atomic.Int32
	// deposed is set while the role says that this broker leads, and skipped metadata denies it.
	deposed atomic.Bool
}

// stallPatience is the wait for the first replica of a directory. There is none for the others,
// because they may be thousands. The value is a guess.
const stallPatience = 100 * time.Millisecond

// lockUnlessStalled acquires the replica's lock, or returns false.
func (r *Replica) lockUnlessStalled() bool {
	detach := r.set.opts.Detach
	switch {
	case detach == nil:
		r.mu.Lock()
		return true
	case r.stall.abandoned.Load() > 0:
		return false
	case r.mu.TryLock():
		return true
	}
	inDir, patience := &r.Log().Dir().Waits().Abandoned, stallPatience
	if inDir.Load() > 0 {
		patience = 0
	}
	var decided atomic.Bool // by the side that comes first
	detach(patience, func() {
		if r.mu.Lock(); !decided.Swap(true) {
			return // the caller takes the lock over
		}
		r.mu.Unlock()
		inDir.Add(-1)
		r.stall.abandoned.Add(-1)
		r.catchUp()
	})
	if decided.Swap(true) {
		return true
	}
	inDir.Add(1)
	r.stall.abandoned.Add(1)
	return false
}

// stalled reports whether the replica must be passed over. It then catches up by itself.
func (r *Replica) stalled() bool {
	if r.set.opts.Detach == nil {
		return false
	}
	if !r.lockUnlessStalled() {
		return true
	}
	r.mu.Unlock()
	return false
}

// skipMetadata takes the place of applying p to a stalled replica. A leader that has been replaced
// must stop serving at once, so that its clients move on.
func (r *Replica) skipMetadata(p *metadata.Partition) {
	if r.role.Load().leads && p.Leader != r.set.opts.ID && !r.stall.deposed.Swap(true) {
		r.following()
		r.watches.wakeAll()
	}
}

// catchUp does what may have been left out during a stall.
func (r *Replica) catchUp() {
	s := r.set
	defer r.watches.wakeAll()
	s.changing.Lock()
	defer s.changing.Unlock()
	if current, _ := s.LookupID(r.topicID, r.partition.Partition); current != r {
		return
	}
	now := s.opts.Now()
	c := s.opts.Config(s.Image(), r.partition.Topic)
	r.applyAgain(now)
	r.applyConfig(now, &c)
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
