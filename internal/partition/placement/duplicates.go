package placement

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/logmove"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
)

// Two log directories can contain a log of the same partition. If a power failure between the two
// renames of a move was the cause, one log contains everything that the other contains. But it can
// also happen if a log directory was missing for a while, or if files were copied manually. In that
// case each log may contain records that exist nowhere else. The lengths of the logs don't reveal
// that, so the records are compared.

// copyOf is one of several logs of the same partition.
type copyOf struct {
	dir *Dir
	log *storage.Log
}

// ResolveDuplicates finds partitions with more than one log. If one log contains all records of the
// others, it is kept. The others are deleted if the metadata places the replica in that log's
// directory. Otherwise, or if they have saved or older records, they are set aside as stray. If no
// log contains all records intact, all of them are kept and the partition is offline.
func (s *Dirs) ResolveDuplicates(image *metadata.Image) {
	if len(s.All()) < 2 {
		return
	}
	first := make(map[kafka.TopicPartition]copyOf)
	var twice []kafka.TopicPartition
	for _, d := range s.All() {
		for _, l := range d.Logs() {
			tp := l.Partition()
			if _, found := first[tp]; found {
				twice = append(twice, tp)
			} else {
				first[tp] = copyOf{d, l}
			}
		}
	}
	for _, tp := range twice {
		var copies []copyOf
		for _, d := range s.All() {
			if l := d.Log(tp); l != nil {
				copies = append(copies, copyOf{d, l})
			}
		}
		if len(copies) < 2 {
			continue // listed twice because it is in three directories; already resolved
		}
		s.keepOne(image, tp, copies)
	}
}

// keepOne keeps the log that has all records of the other copies, if there is one.
func (s *Dirs) keepOne(image *metadata.Image, tp kafka.TopicPartition, copies []copyOf) {
	var directory kafka.DirectoryID
	if t := image.Topic(tp.Topic); t != nil {
		if p, ok := t.Partition(tp.Partition); ok {
			directory = p.Directory(s.opts.ID)
		}
	}
	keep, err := complete(copies, directory)
	if err == nil {
		err = keep.log.Flush(keep.log.EndOffset()) // after a kill, it may not be on the disk yet
	}
	if err != nil {
		s.withhold(tp, copies, err)
		return
	}
	assigned := keep.dir.ID == directory && !directory.IsReserved()
	for _, c := range copies {
		if c != keep {
			s.retireDuplicate(c, keep.log, assigned)
		}
	}
}

// retireDuplicate deletes c or sets it aside. assigned is set if the metadata places the replica in
// the directory of keep.
func (s *Dirs) retireDuplicate(c copyOf, keep *storage.Log, assigned bool) {
	why := fmt.Errorf("%s has all records of %s", keep.Path(), c.log.Path())
	// They were deleted on purpose, or the log that stays has lost its first segments.
	hasOlderRecords := c.log.LocalStartOffset() < min(keep.LocalStartOffset(), c.log.EndOffset())
	switch {
	case c.log.MayHaveSavedRecords():
		s.MarkStray("partition", c.dir, c.log, fmt.Errorf("%w, except those in its %s and %s files", why, storage.DivergedSuffix, logfile.AsideSuffix))
	case hasOlderRecords:
		s.MarkStray("partition", c.dir, c.log, fmt.Errorf("%w, except those below offset %d", why, keep.LocalStartOffset()))
	case assigned:
		s.opts.Note("deleted redundant log left by a move between log directories or by a directory that was missing", c.log.Partition(), why)
		s.Delete(c.dir, c.log)
	default:
		s.MarkStray("partition", c.dir, c.log, why)
	}
}

// complete returns the log containing all records of the others. If there are several, it prefers
// the one in the directory given by the metadata.
func complete(copies []copyOf, directory kafka.DirectoryID) (copyOf, error) {
	var found []copyOf
	for _, a := range copies {
		all := true
		for _, b := range copies {
			if a == b {
				continue
			}
			holds, err := logmove.Holds(a.log, b.log)
			if err != nil {
				return copyOf{}, err
			}
			all = all && holds
		}
		if all && a.dir.ID == directory {
			return a, nil
		}
		if all {
			found = append(found, a)
		}
	}
	if len(found) == 0 {
		return copyOf{}, errors.New("neither has an intact copy of all records of the other")
	}
	return found[0], nil
}

// withhold takes a partition offline and leaves all of its logs unchanged.
func (s *Dirs) withhold(tp kafka.TopicPartition, copies []copyOf, why error) {
	a, b := copies[0].log.Path(), copies[1].log.Path()
	err := fmt.Errorf("%s and %s are both logs of this partition, and %w. Both were kept. %s", a, b, why, adviseOn(copies))
	s.opts.Note("partition is offline, because two log directories have a log of it", tp, err)
	for _, c := range copies {
		if err := c.dir.TakeOffline(c.log); err != nil {
			s.opts.Note("log could not be closed", tp, err)
		}
	}
	s.MarkBroken(tp, err)
}

// adviseOn says which logs are damaged, and which one the operator should move.
func adviseOn(copies []copyOf) string {
	var text string
	var damaged, intact []*storage.Log
	for _, c := range copies {
		var damage *logfile.CorruptError
		if err := c.log.CheckBatches(); err == nil {
			intact = append(intact, c.log)
		} else if errors.As(err, &damage) {
			damaged = append(damaged, c.log)
			text += fmt.Sprintf("%s is damaged: %v. ", c.log.Path(), damage)
		}
	}
	if len(damaged) == 0 || len(intact) == 0 {
		return text + "Stop the node and move one of them out of its log directory"
	}
	bad, good := damaged[0], intact[0]
	return text + fmt.Sprintf("No damage was found in %s. Stop the node and move %s out of its log directory. Keep it, because it may have records that the other lacks: it ends at offset %d, and the other at %d",
		good.Path(), bad.Path(), bad.EndOffset(), good.EndOffset())
}
