package placement

import (
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
)

// Target returns the directory at path if a replica of tp may be moved there. Otherwise the error
// is the answer to AlterReplicaLogDirs.
func (s *Dirs) Target(tp kafka.TopicPartition, path string) (*Dir, error) {
	if !storage.FutureNameFits(tp) {
		return nil, kerr.InvalidTopicException.With("The topic name is too long.")
	}
	open, lost := s.AllAndLost()
	i := slices.IndexFunc(open, func(d *Dir) bool { return d.Name == path })
	switch {
	case i < 0 && !slices.Contains(lost, path):
		return nil, kerr.LogDirNotFound.With("Log dir %s is not found in the config.", path)
	case i < 0 || !open[i].Online():
		return nil, kerr.KafkaStorageError.With("Log directory %s is offline", path)
	case s.Cordoned(open[i]):
		return nil, kerr.InvalidReplicaAssignment.With("Log directory %s is cordoned", path)
	}
	return open[i], nil
}

// CreateFuture creates the log in d into which a replica's current log is copied. The error is the
// answer to AlterReplicaLogDirs.
func (s *Dirs) CreateFuture(now time.Time, d *Dir, id kafka.TopicID, current *storage.Log) (*storage.Log, error) {
	tp := current.Partition()
	if off := s.Offline(); len(off) > 0 {
		return nil, kerr.KafkaStorageError.With("Can not create log for %v because log directories %s are offline", tp, strings.Join(off, ","))
	}
	future, err := d.CreateFuture(tp, id, s.opts.Unique(), *current.Config(), now)
	if err != nil {
		return nil, kerr.KafkaStorageError.With("%v", err)
	}
	return future, nil
}
