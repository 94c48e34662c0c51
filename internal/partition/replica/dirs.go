package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/placement"
)

// Dir is a log directory of a Set.
type Dir = placement.Dir

// Dirs returns the log directories that could be opened, including those that have failed since.
// The caller must not modify the slice.
func (s *Set) Dirs() []*Dir { return s.dirs.All() }

// served returns the logs of all replicas. The caller must hold Set.changing.
func (s *Set) served() placement.Served {
	logs := make(placement.Served)
	for _, r := range s.All() {
		logs[r.partition] = r.Log()
	}
	return logs
}

// MayHaveLostUnreported reports whether a directory is offline while the metadata doesn't know the
// directory of some replica. That replica may be in the offline one, and the next process would
// create an empty log for it. So the controller must not take this shutdown for a clean one.
func (s *Set) MayHaveLostUnreported() bool {
	return len(s.dirs.Offline()) > 0 && s.Image().HasUnreportedReplica(s.opts.ID)
}

// AlterDir starts moving a partition's replica to the log directory at path. The replica remains
// available during the move. AlterDir only creates the future log and calls Options.Moving, which
// initiates the copy. If the replica is already at path, AlterDir cancels any move to another
// directory.
//
// If this broker has no such replica yet, the directory is remembered for its creation. In that
// case the error is REPLICA_NOT_AVAILABLE, or UNKNOWN_TOPIC_OR_PARTITION if the partition doesn't
// exist at all.
func (s *Set) AlterDir(now time.Time, p kafka.TopicPartition, path string) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	d, err := s.dirs.Target(p, path)
	if err != nil {
		return err
	}
	r, err := s.Lookup(p.Topic, p.Partition)
	if err != nil {
		if errors.Is(err, kerr.KafkaStorageError) {
			return kerr.KafkaStorageError.With("Partition %v is offline", p)
		}
		if !s.takesMoves(d) { // the creation would hold up all metadata
			return errNoAnswer(d)
		}
		s.dirs.Prefer(p, d)
		if errors.Is(err, kerr.NotLeaderOrFollower) {
			return kerr.ReplicaNotAvailable
		}
		return err
	}
	if r.role.Load().offline != nil {
		return kerr.KafkaStorageError.With("Partition %v is offline", p)
	}
	if s.ledger.Doubts(r.key()) {
		return kerr.ReplicaNotAvailable.With("Partition %v lacks records, or has not caught up since its log directory came back", p)
	}
	switch to := r.movesTo(); {
	case to == d:
		return nil
	case r.Log().Dir() != d.Dir && !s.takesMoves(d):
		return errNoAnswer(d)
	case to != nil:
		s.cancelMove(r)
	}
	r.mu.Lock()
	r.moveMetDamage = false
	r.mu.Unlock()
	if r.Log().Dir() == d.Dir {
		return nil
	}
	future, err := s.dirs.CreateFuture(now, d, r.topicID, r.Log())
	if err != nil {
		return err
	}
	r.beginMove(future, d)
	return nil
}

// errNoAnswer has a code after which tools repeat the request.
func errNoAnswer(d *Dir) error {
	return kerr.ReplicaNotAvailable.With("The log directory %s doesn't answer", d.Name)
}

// DirFailed takes all replicas in a log directory offline because its disk failed. Replicas in
// other directories remain available.
func (s *Set) DirFailed(failed *storage.Dir, why error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	for _, r := range slices.SortedFunc(slices.Values(s.All()), compareReplicas) {
		if to := r.movesTo(); to != nil && to.Dir == failed {
			s.endMove(r, true)
		}
		if l := r.Log(); l.Dir() == failed {
			if to := r.movesTo(); to != nil {
				s.abandonMove(r)
			}
			r.Fail(why)
			failed.Drop(l)
		}
	}
}

// SpaceFreed creates the replicas that a full directory has refused. Call it when a directory is
// no longer full.
func (s *Set) SpaceFreed(now time.Time) {
	s.changing.Lock()
	defer s.changing.Unlock()
	defer s.dirs.NoteReplaced()
	image := s.Image()
	for _, tp := range s.dirs.AwaitingSpace() {
		if t := image.Topic(tp.Topic); t != nil && t.Has(tp.Partition) {
			state, _ := t.Partition(tp.Partition)
			s.applyTopic(now, image, t, func(yield func(int32, metadata.Partition) bool) { yield(tp.Partition, state) })
		}
	}
}
