package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/disk"
	"github.com/highwater/highwater/internal/partition/placement"
	"github.com/highwater/highwater/internal/partition/storage"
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
	case to != nil:
		s.cancelMove(r)
	}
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

// LogDir describes a log directory for DescribeLogDirs.
type LogDir struct {
	Name          string
	Offline       bool // if true, only Name is set
	Err           error
	Cordoned      bool
	Total, Usable int64 // bytes, of the disk
	Space         disk.Usage
	Logs          []LogInfo
}

// LogInfo describes a log in a directory.
type LogInfo struct {
	Partition kafka.TopicPartition
	Size      int64 // bytes
	// Lag is the distance from the log end offset to the high watermark. For a future log it is the
	// distance to the log end offset of the current log, or -1 if that is unknown.
	Lag    kafka.Offset
	Future bool // the copy of a replica moving into the directory
}

// LogDirs describes all log directories, with the logs for which want returns true. The directories
// that couldn't be opened come last.
func (s *Set) LogDirs(want func(kafka.TopicPartition) bool) []LogDir {
	open, lost := s.dirs.AllAndLost()
	out := make([]LogDir, 0, len(open)+len(lost))
	for _, d := range open {
		e := LogDir{Name: d.Name, Offline: !d.Online()}
		if !e.Offline {
			e.Cordoned = s.dirs.Cordoned(d)
			e.Total, e.Usable, e.Err = d.Space().LastStat()
			e.Space = d.Space().Usage()
			for _, l := range d.Logs() {
				if want(l.Partition()) {
					e.Logs = append(e.Logs, LogInfo{l.Partition(), l.Size(), max(l.HighWatermark()-l.EndOffset(), 0), false})
				}
			}
			for _, l := range d.Futures() {
				if want(l.Partition()) {
					lag := kafka.NoOffset
					if r, err := s.Lookup(l.Partition().Topic, l.Partition().Partition); err == nil && r.role.Load().offline == nil {
						lag = r.Log().EndOffset() - l.EndOffset()
					}
					e.Logs = append(e.Logs, LogInfo{l.Partition(), l.Size(), lag, true})
				}
			}
		}
		out = append(out, e)
	}
	for _, name := range lost {
		out = append(out, LogDir{Name: name, Offline: true})
	}
	return out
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
