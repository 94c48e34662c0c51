package placement

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// This file handles differences between the metadata and the log directories found at startup. Each
// of them is reported in a single line, which also contains advice for the operator.

// NoteAbsent reports the partitions whose directory is offline or missing.
func (s *Dirs) NoteAbsent() {
	s.noteOffline()
	s.noteMissingDirs()
}

// noteOffline reports the partitions that may be in offline log directories.
func (s *Dirs) noteOffline() {
	var partitions []kafka.TopicPartition
	var why *offlineDirError
	s.mu.RLock()
	for tp, err := range s.absent {
		if errors.As(err, &why) {
			partitions = append(partitions, tp)
		}
	}
	s.mu.RUnlock()
	if len(partitions) > 0 {
		s.opts.Note("partition is offline", firstOf(slices.Values(partitions)), fmt.Errorf("%w%s", why, andMore(len(partitions))))
	}
}

// maxNamed is the maximum number of partitions named in one report.
const maxNamed = 10

// noteMissingDirs reports partitions waiting for a log directory missing from log.dirs, in one line
// per directory.
func (s *Dirs) noteMissingDirs() {
	waiting := make(map[kafka.DirectoryID][]kafka.TopicPartition)
	s.mu.RLock()
	for tp, err := range s.absent {
		var missing *missingDirError
		if errors.As(err, &missing) {
			waiting[missing.id] = append(waiting[missing.id], tp)
		}
	}
	s.mu.RUnlock()
	for _, id := range slices.SortedFunc(maps.Keys(waiting), kafka.DirectoryID.Compare) {
		partitions := waiting[id]
		slices.SortFunc(partitions, kafka.TopicPartition.Compare)
		s.opts.Note("partitions are offline because a log directory is missing", partitions[0], fmt.Errorf("log.dirs contains no directory with ID %v, which held %s. "+
			"Is it missing from log.dirs, or not mounted? If its disk is permanently lost, each partition is copied here once another broker leads it. "+
			"If one stays without a leader, start all brokers that have its records, keep the controllers running, and run kafka-leader-election.sh --election-type unclean. "+
			"If no running replica has a log, that election starts the partition here without its records", id, List(partitions)))
	}
}

// NoteReplaced reports the logs that were created because their log directory is missing.
func (s *Dirs) NoteReplaced() {
	if len(s.replaced) == 0 {
		return
	}
	slices.SortFunc(s.replaced, kafka.TopicPartition.Compare)
	s.opts.Note("copying partitions from their leaders again, because their log directory is missing", s.replaced[0],
		fmt.Errorf("no directory in log.dirs is the one that held %s. If you didn't remove or replace it, check log.dirs and the mounts", List(s.replaced)))
	s.replaced = nil
}

// List joins the names of partitions for use in a sentence: "a-0, a-1 and b-0".
func List(partitions []kafka.TopicPartition) string {
	var names []string
	for _, tp := range partitions[:min(len(partitions), maxNamed)] {
		names = append(names, tp.String())
	}
	if more := len(partitions) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// NoteMissing reports the partitions that were recreated empty because their directory is missing.
func (s *Dirs) NoteMissing(image *metadata.Image, served Served) {
	for _, d := range s.All() {
		missing := d.Missing().Take()
		if !d.Online() {
			continue
		}
		for tp := range missing {
			if l := served[tp]; l == nil || l.EndOffset() > 0 {
				delete(missing, tp) // deleted in the meantime, or the log was moved manually
			} else if p, _ := image.Topic(tp.Topic).Partition(tp.Partition); s.isAdded(d, tp, &p) {
				delete(missing, tp)
			}
		}
		if len(missing) == 0 {
			continue
		}
		first := firstOf(maps.Keys(missing))
		s.opts.Note("partition's directory is missing, and the partition starts empty", first, fmt.Errorf("everything below offset %d of %s/%v was synced or committed there%s: "+
			"if there is no other replica, stop this node and restore the directory", missing[first], d.Path(), first, andMore(len(missing))))
	}
}

// NoteRenamed reports partitions without a leader because the metadata places them in a directory
// that this node doesn't have, while their logs are here. Either their log directory got a new id,
// or the logs were moved to another one manually.
func (s *Dirs) NoteRenamed(image *metadata.Image, served Served) {
	if len(s.Offline()) > 0 {
		return // the metadata may refer to one of the offline directories
	}
	type change struct {
		in  *Dir
		was kafka.DirectoryID
	}
	changed := map[change][]kafka.TopicPartition{}
	for tp, l := range served { // any order: they are sorted below
		t := image.Topic(tp.Topic)
		if t == nil {
			continue
		}
		p, ok := t.Partition(tp.Partition)
		d, was := s.Of(l), p.Directory(s.opts.ID)
		switch {
		case !ok, was == kafka.DirLost, p.Incomplete(s.opts.ID): // the replica had failed, and is being reported again
		case s.Lacks(was) && p.Leader == kafka.NoBroker:
			c := change{d, was}
			changed[c] = append(changed[c], tp)
		}
	}
	for _, c := range slices.SortedFunc(maps.Keys(changed), func(a, b change) int {
		return cmp.Or(cmp.Compare(a.in.Path(), b.in.Path()), cmp.Compare(a.was.String(), b.was.String()))
	}) {
		partitions := changed[c]
		slices.SortFunc(partitions, kafka.TopicPartition.Compare)
		s.opts.Note("partitions have no leader: their log directory has another id", partitions[0], fmt.Errorf("the metadata places %s in directory %v, but the id in %s/meta.properties is %v. The broker reports the new id, and the partitions can then be elected",
			List(partitions), c.was, c.in.Path(), c.in.ID))
	}
}

// andMore returns the suffix for a report that names only the first of n partitions.
func andMore(n int) string {
	if n < 2 {
		return ""
	}
	return fmt.Sprintf(" (and %d more)", n-1)
}

// firstOf returns the smallest partition in sort order.
func firstOf(partitions iter.Seq[kafka.TopicPartition]) kafka.TopicPartition {
	return slices.MinFunc(slices.Collect(partitions), kafka.TopicPartition.Compare)
}
