package replica

import (
	"cmp"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/record"
)

// In a cluster that isn't the primary, leaders keep their ISRs as usual, but take no writes, load
// no coordinator and add no epoch of their own to their logs.

// mode says what a leader may append.
type mode int8

const (
	open      mode = iota
	closed         // nothing
	copying        // the batches of the source
	promoting      // markers that end the source's transactions
)

// pairing is the Set's view of the cluster's role. It is immutable.
type pairing struct {
	pair.State
	from    string // the state's text, which changes with the rewinds; empty outside a pair
	mode    mode
	rewinds pair.Forks
	cut     cut.Cut                               // of the last promotion
	repeats map[kafka.TopicIDPartition]cut.Repeat // of that cut
	// deletions has those that a change of roles has left to the leaders.
	deletions map[kafka.TopicIDPartition][]pair.Deletion
}

// Serving reports whether this broker serves clients. Only in a pair can that be false.
func (s *Set) Serving() bool { return s.pairing.Load().mode == open }

// ConsumerOffset returns the offset from which a consumer that asks for one is served. They only
// differ in a cut.Repeat that is deleted.
func (r *Replica) ConsumerOffset(asked kafka.Offset) kafka.Offset {
	if start := r.Log().LogStartOffset(); asked < start {
		if repeat := r.set.pairing.Load().repeats[r.key()]; repeat.From <= asked && asked < repeat.To {
			return start
		}
	}
	return asked
}

// ReviewRole must be called when the result of Options.Withheld may have changed.
func (s *Set) ReviewRole(now time.Time) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.applyRole(now, s.Image())()
}

// applyRole stops all appends if an image changes the mode. Its result starts the new mode, and
// must follow the image's partitions, because some replicas may no longer lead.
func (s *Set) applyRole(now time.Time, image *metadata.Image) (finish func()) {
	old, from := s.pairing.Load(), pair.Text(image)
	if from == "" && old.from == "" {
		return func() {}
	}
	next := *old
	if from != old.from {
		next = pairing{State: pair.Of(image), from: from, rewinds: pair.Index(pair.Rewinds.Read(image))}
		pair.Cut.Decode(image, &next.cut)
		next.repeats = make(map[kafka.TopicIDPartition]cut.Repeat, len(next.cut.Repeats))
		for _, r := range next.cut.Repeats {
			next.repeats[r.TopicIDPartition] = r
		}
		if next.Role != pair.Standby {
			next.deletions = pair.HeldDeletions(image)
		}
	}
	switch {
	case next.Role == pair.Standby, next.Role == pair.Restoring:
		next.mode = copying
	case next.Role == pair.Promoting && !next.CutPending():
		next.mode = promoting
	case !next.Role.Serves(), s.opts.Withheld != nil && s.opts.Withheld(&next.State):
		next.mode = closed
	default:
		next.mode = open
	}
	between := next
	if next.mode != old.mode {
		between.mode = closed
	}
	s.setPairing(now, &between)
	return func() { s.setPairing(now, &next) }
}

func (s *Set) setPairing(now time.Time, p *pairing) {
	if s.pairing.Swap(p).mode == p.mode {
		return
	}
	for _, r := range s.sorted() {
		changed := false
		_ = r.step(func(a *after) error {
			ro := *r.role.Load()
			changed = r.leader != nil
			if !changed {
				return nil
			}
			ro.since, a.consumers, a.followers = ro.epoch, true, true
			if err := r.beginLocked(now, ro); err != nil {
				return err
			}
			r.grownLocked(a, now)
			return nil
		})
		if changed {
			r.following()
		}
	}
}

// beginLocked makes ro a leader's role, in the Set's mode.
func (r *Replica) beginLocked(now time.Time, ro role) error {
	p, log := r.set.pairing.Load(), r.Log()
	err := log.Err()
	var promoted *role
	ro.mode = p.mode
	if ro.mode == open || ro.mode == promoting {
		r.appendRestLocked(now, p, ro.epoch)
		err = cmp.Or(r.reviewAsLeaderLocked(log, ro.mode), log.AssignEpoch(ro.epoch, log.EndOffset()))
		if p.Promotion.FirstLeaderEpoch > 0 {
			_, ro.fork = log.EndOffsetForEpoch(p.Promotion.FirstLeaderEpoch - 1)
			ro.inherited, promoted = p.Promotion.FirstProducerID, &ro
		}
	}
	if err == nil && (ro.mode == open || ro.mode == promoting) {
		err = r.applyDeletionsLocked(p)
	}
	if err == nil {
		err = r.inheritFromSourceLocked(now, promoted)
	}
	if err != nil {
		r.failLocked(err)
		return err
	}
	r.requireStartLocked() // an earlier leader may have confirmed it
	r.role.Store(&ro)
	return nil
}

func (r *Replica) appendOwnLocked(now time.Time, epoch kafka.LeaderEpoch, batch record.Batch) error {
	return appendOwn(r.Log(), now, epoch, batch)
}

func appendOwn(log *storage.Log, now time.Time, epoch kafka.LeaderEpoch, batch record.Batch) error {
	check := log.Config().Validation(log.Partition(), record.Coordinator, time.UnixMilli(batch.MaxTimestamp()))
	v, err := record.Validate(batch, &check)
	if err != nil {
		return err
	}
	defer v.Release()
	_, err = log.AppendAsLeader(v, storage.LeaderAppend{Now: now, LeaderEpoch: epoch, Origin: record.Coordinator})
	return err
}

// grownLocked tells the leader of records that no request waits for.
func (r *Replica) grownLocked(a *after, now time.Time) {
	if log := r.Log(); log.EndOffset() > r.leader.LogEnd() {
		r.appendedLocked(a, now, storage.Appended{LastOffset: log.EndOffset() - 1, MustFlush: log.MustFlush()}, 0, nil)
	}
}

// endOfEpoch is EndOffsetForEpoch for a fetch. If the leader has no epoch of its own, a follower
// may have a later one than any in the leader's log.
func (ro *role) endOfEpoch(log *storage.Log, asked kafka.LeaderEpoch) (kafka.LeaderEpoch, kafka.Offset) {
	logEnd := log.EndOffset()
	epoch, end := log.EndOffsetForEpoch(asked)
	if end != kafka.NoOffset || ro.mode == open {
		return epoch, end
	}
	if latest, ok := log.LatestEpoch(); ok {
		return min(latest, asked), logEnd
	}
	return asked, logEnd
}

// HoldForPair returns the configuration of a log in a cluster with a role. A standby follows its
// source's log start. A fenced cluster may have the only copy of some records.
func HoldForPair(c storage.Config, role pair.Role) storage.Config {
	c.HasStandby = role == pair.Primary || role == pair.Frozen
	c.HoldCleaner = role == pair.Standby || role == pair.Promoting || role == pair.Restoring
	if !role.Serves() {
		c.RetentionTime, c.RetentionBytes = -1, -1
	}
	if role == pair.Fenced {
		c.MinCompactionLag, c.MaxCompactionLag = storage.Never, storage.Never
	}
	return c
}
