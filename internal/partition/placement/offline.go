package placement

// A partition that belongs to this broker is offline if it has no log in service. It is broken if
// its files failed their check, and absent if it has no files and none may or can be created.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
)

// MarkBroken records that a partition's files failed their check.
func (s *Dirs) MarkBroken(tp kafka.TopicPartition, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken[tp] = err
}

// ForgetBroken undoes MarkBroken, and reports whether the partition was broken.
func (s *Dirs) ForgetBroken(tp kafka.TopicPartition) (was bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, was = s.broken[tp]
	delete(s.broken, tp)
	return was
}

// IsBroken reports whether a partition's files failed their check.
func (s *Dirs) IsBroken(tp kafka.TopicPartition) bool {
	broken, _ := s.WhyOffline(tp)
	return broken != nil
}

// Broken returns the partitions whose files failed their check, in order.
func (s *Dirs) Broken() []kafka.TopicPartition {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.SortedFunc(maps.Keys(s.broken), kafka.TopicPartition.Compare)
}

// HolderOf returns the first online directory with files of a broken partition, or nil.
func (s *Dirs) HolderOf(tp kafka.TopicPartition) *Dir {
	for _, d := range s.All() {
		if _, exists := d.OfflineTopicID(tp); exists && d.Online() {
			return d
		}
	}
	return nil
}

// SetAbsent records the reason why a partition has no log. A nil err removes the record. It reports
// whether the same reason was already recorded.
func (s *Dirs) SetAbsent(p kafka.TopicPartition, err error) (known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if before := s.absent[p]; before != nil && err != nil {
		known = before.Error() == err.Error()
	}
	if err == nil {
		delete(s.absent, p)
	} else {
		s.absent[p] = err
	}
	return known
}

// PruneAbsent forgets the absent partitions of deleted topics. It asks the image, because a new
// topic may have the name.
func (s *Dirs) PruneAbsent(image *metadata.Image, changes *metadata.Changes) {
	for c := range changes.Topics() {
		if c.Deleted || c.Former != "" {
			s.mu.Lock()
			maps.DeleteFunc(s.absent, func(tp kafka.TopicPartition, _ error) bool {
				t := image.Topic(tp.Topic)
				return t == nil || !t.Has(tp.Partition)
			})
			s.mu.Unlock()
			return
		}
	}
}

// WhyOffline returns the errors that MarkBroken and SetAbsent have recorded. Both may be nil.
func (s *Dirs) WhyOffline(tp kafka.TopicPartition) (broken, absent error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.broken[tp], s.absent[tp]
}

// OfflinePartitions returns the broken and the absent partitions, in no particular order.
func (s *Dirs) OfflinePartitions() []kafka.TopicPartition {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(s.broken)), maps.Keys(s.absent))
}

// AwaitingSpace returns the partitions that a full directory has refused, in order.
func (s *Dirs) AwaitingSpace() (refused []kafka.TopicPartition) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for tp, why := range s.absent { // any order: they are sorted below
		if errors.Is(why, storage.ErrFull) {
			refused = append(refused, tp)
		}
	}
	slices.SortFunc(refused, kafka.TopicPartition.Compare)
	return refused
}

// AwaitsOldDisk reports whether a replica has no log, because log.dirs no longer has its directory.
func (s *Dirs) AwaitsOldDisk(tp kafka.TopicPartition) bool {
	_, absent := s.WhyOffline(tp)
	return IsDirMissing(absent) && len(s.Offline()) == 0
}

// CheckAllOnline returns an error if a directory is offline, because it may hold any log.
func (s *Dirs) CheckAllOnline() error {
	if off := s.Offline(); len(off) > 0 {
		return &offlineDirError{strings.Join(off, ", ")}
	}
	return nil
}

// CheckPresent returns an error if Lacks holds for a replica's directory.
func (s *Dirs) CheckPresent(id kafka.DirectoryID) error {
	if s.Lacks(id) {
		return &missingDirError{id}
	}
	return nil
}

// IsDirOffline reports whether a log was not created because of CheckAllOnline.
func IsDirOffline(err error) bool { return errors.As(err, new(*offlineDirError)) }

// IsDirMissing reports whether a log was not created because of CheckPresent.
func IsDirMissing(err error) bool { return errors.As(err, new(*missingDirError)) }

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
