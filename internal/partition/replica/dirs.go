package replica

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/disk"
	"github.com/highwater/highwater/internal/partition/storage"
)

// Dir is a log directory of a Set.
type Dir struct {
	*storage.Dir
	ID   kafka.DirectoryID
	Name string // absolute path, as used in requests

	triedAt time.Time // see takesChanges; guarded by Set.changing
}

func (d *Dir) online() bool { return d.Err() == nil }

// dirList is immutable. Revive replaces it.
type dirList struct {
	open []*Dir
	lost []string // could not be opened
}

// Dirs returns the log directories that could be opened, including those that have failed since.
// The caller must not modify the slice.
func (s *Set) Dirs() []*Dir { return s.dirs.Load().open }

// dirOf returns the directory containing a log. The caller must hold Set.changing.
func (s *Set) dirOf(l *storage.Log) *Dir {
	i := slices.IndexFunc(s.Dirs(), func(d *Dir) bool { return d.Dir == l.Dir() })
	return s.Dirs()[i]
}

// offlineDirs returns the names of the directories that have failed, at startup or later.
func (s *Set) offlineDirs() []string {
	names := slices.Clone(s.dirs.Load().lost)
	for _, d := range s.Dirs() {
		if !d.online() {
			names = append(names, d.Name)
		}
	}
	return names
}

// MayHaveLostUnreported reports whether a directory is offline while the metadata doesn't know the
// directory of some replica. That replica may be in the offline one, and the next process would
// create an empty log for it. So the controller must not take this shutdown for a clean one.
func (s *Set) MayHaveLostUnreported() bool {
	return len(s.offlineDirs()) > 0 && s.Image().HasUnreportedReplica(s.opts.ID)
}

// offlineDirError is the reason for not creating a replica whose log may be in an offline log
// directory.
type offlineDirError struct{ dirs string }

func (e *offlineDirError) Error() string {
	return "it may be in an offline log directory: " + e.dirs
}

// missingDirError is the reason for not creating a replica that the metadata places in a directory
// missing from log.dirs.
type missingDirError struct{ id kafka.DirectoryID }

func (e *missingDirError) Error() string {
	return fmt.Sprintf("log.dirs contains no directory with ID %v, which held it", e.id)
}

// lacks reports whether this node doesn't have the directory in which the metadata places a
// replica.
func (s *Set) lacks(id kafka.DirectoryID) bool {
	return id != kafka.DirUnassigned && id != kafka.DirMigrating && !slices.ContainsFunc(s.Dirs(), func(d *Dir) bool { return d.ID == id })
}

// replaceable reports whether a replica whose log is missing can be copied from another broker,
// making an empty log harmless.
func (s *Set) replaceable(p *metadata.Partition) bool {
	return p.Leader != kafka.NoBroker && p.Leader != s.opts.ID && !slices.Contains(p.ISR, s.opts.ID)
}

// places returns the directories in which a new replica of tp may be created, in order of
// preference.
//
// If a replica belongs to a directory that isn't online, it must not be created elsewhere, because
// all of its records may be there (KIP-858). The same applies if the directory is missing from
// log.dirs, unless another broker has the records. Kafka creates an empty log in that case.
func (s *Set) places(tp kafka.TopicPartition, p *metadata.Partition) ([]*Dir, error) {
	want := p.Directory(s.opts.ID)
	named := slices.IndexFunc(s.Dirs(), func(d *Dir) bool { return !want.IsReserved() && d.ID == want && d.online() })
	if off := s.offlineDirs(); named < 0 && len(off) > 0 && want != kafka.DirUnassigned {
		return nil, &offlineDirError{strings.Join(off, ", ")}
	}
	if s.lacks(want) && !s.replaceable(p) && !p.Incomplete(s.opts.ID) {
		return nil, &missingDirError{want}
	}
	if d := s.preferred[tp]; d != nil && d.online() {
		return []*Dir{d}, nil
	}
	if named >= 0 {
		return []*Dir{s.Dirs()[named]}, nil
	}
	var out []*Dir
	for _, d := range s.Dirs() {
		if d.online() {
			out = append(out, d)
		}
	}
	if len(out) > 1 {
		out = slices.DeleteFunc(out, s.cordoned)
		count := make(map[*Dir]int, len(out))
		for _, d := range out {
			count[d] = d.Count()
			if d.Space().Full() || !s.takesChanges(d) {
				count[d] += math.MaxInt32 // after all that are well
			}
		}
		slices.SortStableFunc(out, func(a, b *Dir) int { return count[a] - count[b] })
	}
	if len(out) == 0 {
		return nil, errors.New("no log directory accepts new replicas")
	}
	return out, nil
}

func (s *Set) cordoned(d *Dir) bool { return s.opts.Cordoned != nil && s.opts.Cordoned(d.Name) }

// maxPreferred limits the number of directories remembered for partitions that don't exist here
// yet. The value is a guess, far above what any tool requests.
const maxPreferred = 100_000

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
	if !storage.FutureNameFits(p) {
		return kerr.InvalidTopicException.With("The topic name is too long.")
	}
	i := slices.IndexFunc(s.Dirs(), func(d *Dir) bool { return d.Name == path })
	switch {
	case i < 0 && !slices.Contains(s.dirs.Load().lost, path):
		return kerr.LogDirNotFound.With("Log dir %s is not found in the config.", path)
	case i < 0 || !s.Dirs()[i].online():
		return kerr.KafkaStorageError.With("Log directory %s is offline", path)
	}
	d := s.Dirs()[i]
	if s.cordoned(d) {
		return kerr.InvalidReplicaAssignment.With("Log directory %s is cordoned", path)
	}
	r, err := s.Lookup(p.Topic, p.Partition)
	if err != nil {
		if errors.Is(err, kerr.KafkaStorageError) {
			return kerr.KafkaStorageError.With("Partition %v is offline", p)
		}
		if len(s.preferred) < maxPreferred {
			s.preferred[p] = d
		}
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
	if off := s.offlineDirs(); len(off) > 0 {
		return kerr.KafkaStorageError.With("Can not create log for %v because log directories %s are offline", p, strings.Join(off, ","))
	}
	future, err := d.CreateFuture(p, r.topicID, s.opts.Unique(), *r.Log().Config(), now)
	if err != nil {
		return kerr.KafkaStorageError.With("%v", err)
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
	dirs := s.dirs.Load()
	out := make([]LogDir, 0, len(dirs.open)+len(dirs.lost))
	for _, d := range dirs.open {
		e := LogDir{Name: d.Name, Offline: !d.online()}
		if !e.Offline {
			e.Cordoned = s.cordoned(d)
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
	for _, name := range dirs.lost {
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
	defer s.noteReplaced()
	var refused []kafka.TopicPartition
	s.mu.RLock()
	for tp, why := range s.absent { // any order: they are sorted below
		if errors.Is(why, storage.ErrFull) {
			refused = append(refused, tp)
		}
	}
	s.mu.RUnlock()
	slices.SortFunc(refused, kafka.TopicPartition.Compare)
	image := s.Image()
	for _, tp := range refused {
		if t := image.Topic(tp.Topic); t != nil && t.Has(tp.Partition) {
			state, _ := t.Partition(tp.Partition)
			s.applyTopic(now, image, t, func(yield func(int32, metadata.Partition) bool) { yield(tp.Partition, state) })
		}
	}
}
