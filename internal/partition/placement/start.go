package placement

// At a start, the logs on the disks are compared with the first image that has this broker's
// registration. replica.Set.Start takes these steps:
//
//  1. SetAsideStrays and SetAsideBroken rename the logs that don't belong here.
//  2. ResolveDuplicates leaves each partition one log, or takes it offline.
//  3. ResolveFutures decides on the copies of unfinished moves.
//  4. Create makes the logs that are missing, where that is safe.
//  5. NoteAbsent, NoteReplaced, NoteMissing and NoteRenamed tell the operator what doesn't fit.

import (
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
)

// SetAsideStrays sets aside the logs in d that the metadata doesn't give this broker, except those
// for which spare returns true.
func (s *Dirs) SetAsideStrays(image *metadata.Image, d *Dir, spare func(*storage.Log) bool) {
	for _, l := range d.Logs() {
		if why := s.StrayBecause(image, l); why != nil && !spare(l) {
			s.MarkStray("partition", d, l, why)
		}
	}
}

// SetAsideBroken sets aside the files of the broken partitions that the metadata doesn't have.
func (s *Dirs) SetAsideBroken(image *metadata.Image) {
	for _, tp := range s.Broken() {
		if t := image.Topic(tp.Topic); t == nil {
			s.MarkStrayBroken(tp, errNoTopic)
		} else if !t.Has(tp.Partition) {
			s.MarkStrayBroken(tp, ErrNoReplica)
		} else if s.ofOtherTopic(tp, t.ID) {
			s.MarkStrayBroken(tp, errOtherTopic)
		}
	}
}

// ofOtherTopic reports whether every directory of a damaged partition names a topic other than id.
// A directory without a readable ID may hold the only copy of the current topic.
func (s *Dirs) ofOtherTopic(tp kafka.TopicPartition, id kafka.TopicID) bool {
	found := false
	for _, d := range s.All() {
		if !d.Online() {
			continue
		}
		has, exists := d.OfflineTopicID(tp)
		if exists && (has.IsZero() || has == id) {
			return false
		}
		found = found || exists
	}
	return found
}

// ResolveFutures decides on the future logs of the moves that the previous process left
// unfinished. If the current log exists, the future one stays, so that the move can go on. If it is
// gone, and the metadata places the replica in the future log's directory, the future log becomes
// the current one.
func (s *Dirs) ResolveFutures(image *metadata.Image) {
	found := make(map[kafka.TopicPartition]bool)
	for _, d := range s.All() {
		for _, l := range d.Futures() {
			tp := l.Partition()
			why := s.StrayBecause(image, l)
			switch {
			case why != nil:
			case found[tp]:
				why = errors.New("another directory also has a future replica")
			case d.Log(tp) != nil:
				why = errors.New("the current replica is in the same directory")
			default:
				found[tp] = true
				if s.IsBroken(tp) || s.Log(tp) != nil {
					continue
				}
				p, _ := image.Topic(tp.Topic).Partition(tp.Partition)
				if !d.ID.IsZero() && p.Directory(s.opts.ID) == d.ID {
					s.opts.Note("future replica replaces the current one, which is missing", tp, nil)
					if err := l.TakeOver(nil); err != nil {
						s.opts.Note("future replica could not be renamed", tp, err)
					}
					continue
				}
				if len(s.Offline()) > 0 || s.Lacks(p.Directory(s.opts.ID)) {
					continue // the log that it was copied from may come back
				}
				why = errors.New("there is no current replica, and the metadata doesn't place it in this directory")
			}
			s.MarkStray("future replica", d, l, why)
		}
	}
}
