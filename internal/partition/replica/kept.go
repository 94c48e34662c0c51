package replica

// This file keeps the logs of deleted topics, and makes replicas of them again. Package undelete
// has the rules. Unless noted, the caller must hold Set.changing.

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/placement"
)

var errNoKeptLog = errors.New("the topic was restored from this broker's kept log, which is gone; delete the topic and run highwater undelete again to use another copy")

// mustKeep reports whether a log belongs to a kept topic, or to one that was restored under another
// name.
func (s *Set) mustKeep(l *storage.Log) bool {
	if t := s.Image().TopicByID(l.TopicID()); t != nil {
		return t.Name != l.Partition().Topic
	}
	return undelete.Has(s.Image(), l.TopicID())
}

// keep keeps a log if it must be kept, and reports whether it has dealt with the log. intact is
// false if the log may have lost its end unnoticed.
func (s *Set) keep(d *Dir, l *storage.Log, intact bool) bool {
	if !d.Online() || !s.mustKeep(l) {
		return false
	}
	s.releaseDue = true
	t, _ := undelete.Get(s.Image(), l.TopicID())
	if t.AtLeast == undelete.ForGood {
		t.Deleted = storage.NeverGivenUp
	}
	err := d.Kept().Keep(l, logfile.Kept{Deleted: t.Deleted, Deletion: t.Epoch, Intact: intact}, s.opts.Unique())
	if err != nil {
		s.opts.Note("log of a deleted topic could not be kept", l.Partition(), err)
	}
	yieldsToFullDisk := errors.Is(err, storage.ErrFull) && t.AtLeast != undelete.ForGood
	switch {
	case yieldsToFullDisk || !d.Online():
		return false
	case err != nil:
		s.dirs.MarkStray("partition", d, l, placement.ErrDeleted)
	}
	return true
}

// syncToKeep syncs the logs of a kept topic side by side, because the next image waits for that.
func (s *Set) syncToKeep(t *topic) {
	if s.opts.Parallel != nil && undelete.Has(s.Image(), t.id) {
		s.opts.Parallel(len(t.partitions), func(i int) {
			if r := t.partitions[i]; r != nil && !r.Log().Dir().Space().Full() {
				_ = r.Log().Flush(r.Log().EndOffset()) // keep meets the error again
			}
		})
	}
}

// keepFound keeps the logs of topics that were deleted while a directory was not in use.
func (s *Set) keepFound(d *Dir) {
	s.releaseDue = true // for the logs that d has kept before
	clean, epoch := d.Clean()
	// The scrub hasn't read its checkpoint yet. It will report any error.
	loadKnownDamage := sync.OnceFunc(func() { _, _ = d.RepairQueue().LoadScrub() })
	for _, l := range d.Logs() {
		// Under any other name, it may be an operator's own copy.
		if t, ok := undelete.Get(s.Image(), l.TopicID()); ok && t.Name == l.Partition().Topic {
			// A later process may have recovered the log after a crash, and then stopped cleanly.
			clean := clean && epoch >= 0 && epoch <= t.BrokerEpoch
			loadKnownDamage()
			l.Health().CheckSuspectsNow()
			s.keep(d, l, clean)
		}
	}
}

// removeRenamed removes the topics that were deleted and restored under another name between two
// images.
func (s *Set) removeRenamed(changes *metadata.Changes) {
	for c := range changes.Topics() {
		if c.Former == "" || c.Former == c.Name {
			continue
		}
		s.removeDeleted(c.ID, c.Former)
	}
}

func (s *Set) copyOf(l storage.KeptLog) undelete.Copy {
	return undelete.Copy{Broker: s.opts.ID, Partition: l.Partition, Deletion: l.Deletion, Start: l.Start, End: l.End, LastEpoch: l.LastEpoch, Bytes: l.Bytes, Intact: l.Intact}
}

// restoreKept opens the kept logs of those partitions that have no other log here.
func (s *Set) restoreKept(now time.Time, t *metadata.Topic, from undelete.Restoration, partitions iter.Seq2[int32, metadata.Partition]) {
	for _, d := range s.Dirs() {
		logs := d.Kept().Of(t.ID)
		if logs == nil || !d.Online() {
			continue
		}
		wanted := maps.Collect(partitions)
		var use []storage.KeptLog
		for _, l := range logs {
			tp := kafka.TopicPartition{Topic: t.Name, Partition: l.Partition}
			p, ok := wanted[l.Partition]
			r, _ := s.LookupID(t.ID, l.Partition)
			if ok && l.Usable() && r == nil && s.dirs.Log(tp) == nil && !s.dirs.IsBroken(tp) && from.MayUse(s.copyOf(l), &p) {
				use = append(use, l)
				delete(wanted, l.Partition)
			}
		}
		if use == nil {
			continue
		}
		refused := d.Kept().Restore(use, t.Name, s.opts.Config(s.Image(), t.Name).Log, now)
		for _, n := range slices.Sorted(maps.Keys(refused)) {
			tp := kafka.TopicPartition{Topic: t.Name, Partition: n}
			s.dirs.MarkBroken(tp, refused[n])
			s.opts.Note("kept log could not be opened", tp, refused[n])
		}
	}
}

// lacksKept reports whether the source of a restored partition has no log, and notes that.
func (s *Set) lacksKept(tp kafka.TopicPartition) bool {
	if s.dirs.Log(tp) != nil {
		s.dirs.SetAbsent(tp, nil)
		return false
	}
	if !s.dirs.SetAbsent(tp, errNoKeptLog) {
		s.opts.Note("partition is offline", tp, errNoKeptLog)
	}
	return true
}

// mayReleaseKept reports whether an entry or the hold on deletions may be gone. Both are configs of
// brokers.
func mayReleaseKept(changes *metadata.Changes) bool {
	for r := range changes.Configs() {
		if r.Type == metadata.ResourceBroker {
			return true
		}
	}
	return false
}

// releaseKept erases the kept logs that have no entry any more. Call it after restoreKept.
func (s *Set) releaseKept() {
	if !s.releaseDue {
		return
	}
	s.releaseDue = false
	image := s.Image()
	for _, d := range s.Dirs() {
		for _, id := range d.Kept().Topics() {
			deletionsHeld := s.opts.HoldsDeletions != nil && s.opts.HoldsDeletions(image)
			if undelete.Has(image, id) || !d.Online() || deletionsHeld {
				continue
			}
			for _, l := range d.Kept().Of(id) {
				if d.Kept().Release(l) {
					s.opts.Removed(d.Dir, l.Name, 0)
				}
			}
		}
	}
}

// Kept returns the kept topics with this broker's copies. It takes Set.changing, so that it knows a
// deletion only with all its logs.
func (s *Set) Kept(q undelete.Query) undelete.Report {
	s.changing.Lock()
	defer s.changing.Unlock()
	image := s.Image()
	report := undelete.Report{Broker: s.opts.ID, Offset: image.Provenance().Offset, Retention: safeguard.Of(image).KeepDeleted.Milliseconds()}
	var cuts []cut.Kept
	pair.KeptCuts.Decode(image, &cuts)
	for t := range undelete.All(image) {
		if t.Restoring || (q.Name != "" && q.Name != t.Name) {
			continue
		}
		if m := s.yetToKeep(t.ID); m != nil { // answer like a broker that hasn't seen the deletion
			report.Offset = min(report.Offset, m.offset-1)
			continue
		}
		f := undelete.Found{Topic: t}
		f.Layout, _ = t.Layout(image)
		if c := cut.KeptFor(cuts, t.Epoch); c != nil && c.Transactions.Time < c.Until {
			f.Cut = c.Transactions.Time
		}
		for _, d := range s.Dirs() {
			for _, l := range d.Kept().Of(t.ID) {
				if d.Online() && l.Usable() {
					f.Copies = append(f.Copies, s.copyOf(l))
				}
			}
		}
		report.Topics = append(report.Topics, f)
	}
	return report
}
