package replica

// A replica whose log is known to lack records must not lead, because the others would drop those
// records too. So before its broker is unfenced, it reports a directory that no broker has; see
// extension.IncompleteDir. No controller elects such a replica cleanly. It follows as usual, and
// reports its real directory once it has caught up and its missing segments are repaired.
//
// Package candidacy decides how long a partition without a leader waits for a better copy.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/partition/storage"
)

// incomplete is the state of a replica that lacks records. Set.changing guards it.
type incomplete struct {
	candidacy.Wait
	had kafka.Offset // the end that the log had, or 0 if it lacks only segments
}

// dir returns the directory to report.
func (i *incomplete) dir() kafka.DirectoryID {
	if i.Stage() == candidacy.Barred {
		return extension.IncompleteDir(i.had)
	}
	return extension.RankedDir
}

// MustSkipRecovery reports whether a log that has lost its end since a clean stop must be opened
// without recovery, so that it keeps its end offset. An only replica with a damaged end would be
// refused as a whole. And without directories in the metadata, the last member of an ISR leads
// anyway, and its followers must keep their records. image may be nil.
func MustSkipRecovery(image *metadata.Image, id kafka.BrokerID, tp kafka.TopicPartition, damaged bool) bool {
	if image == nil {
		return damaged
	}
	t := image.Topic(tp.Topic)
	if t == nil {
		return true
	}
	p, _ := t.Partition(tp.Partition)
	if len(p.Replicas) == 1 {
		return damaged
	}
	return p.InISR(id) && !image.MetadataVersion().Facts().DirectoryAssignmentSupported
}

// RecoveryConfig returns the config with which to open a log of the partition. image may be nil.
func RecoveryConfig(c storage.Config, image *metadata.Image, tp kafka.TopicPartition) storage.Config {
	if image != nil && image.Topic(tp.Topic) != nil {
		p, _ := image.Topic(tp.Topic).Partition(tp.Partition)
		// A restore sends a lost end again, but would never fill a gap.
		c.OnlyReplica = len(p.Replicas) == 1 && pair.Of(image).Role != pair.Restoring
	}
	return c
}

// checkIncomplete must be called for a new replica, before its directory is reported.
func (s *Set) checkIncomplete(now time.Time, r *Replica, p *metadata.Partition) {
	log := r.Log()
	if !log.Incomplete() {
		return
	}
	if len(p.Replicas) > 1 {
		s.incomplete[r] = &incomplete{had: log.Health().MissingEnd()}
		s.lacking = append(s.lacking, r.partition)
		s.stepIncomplete(now, r, p)
		return
	}
	// The missing segments of a tiered log may be uploaded, and a standby's are on its primary. A
	// repair fetches them or gives them up. A restore must not finish without them.
	elsewhere := log.Tier().On() || s.pairing.Load().Role == pair.Standby || s.pairing.Load().Role == pair.Restoring
	if log.EndOffset() > 0 && (!elsewhere || log.Health().MissingEnd() > 0) { // noteMissing has the others
		s.opts.Note("the only replica lacks records, and goes on without them", r.partition,
			errors.New("to get them back, stop the node and restore the files from a backup; a missing end can only be restored before the next write"))
	}
	_ = log.Health().AcceptEnd() // errors take the directory offline
	for _, d := range log.Health().MissingSegments() {
		if !elsewhere {
			log.SetHighWatermark(max(log.HighWatermark(), d.End)) // so that the log can start there
			r.highWatermark.Store(log.HighWatermark())
			_ = log.Health().Accept(d, now)
		}
	}
}

// noteIncomplete reports the new incomplete replicas in one line, and those whose wait has ended in
// another. A power failure can make many.
func (s *Set) noteIncomplete() {
	if len(s.lacking) > 0 {
		slices.SortFunc(s.lacking, comparePartitions)
		s.opts.Note("replicas lack records, and won't lead while others may have them", s.lacking[0],
			fmt.Errorf("the records of %s are copied once another replica leads. For records that were never synced, the wait ends after highwater.election.wait.ms. "+
				"If a partition stays without a leader, highwater doctor names the way out", list(s.lacking)))
	}
	if len(s.ranked) > 0 {
		slices.SortFunc(s.ranked, comparePartitions)
		s.opts.Note("replicas that lack records no longer wait for a better copy, and may lead", s.ranked[0],
			fmt.Errorf("a broker that returns with more records of %s saves them in %s files", list(s.ranked), storage.DivergedSuffix))
	}
	s.lacking, s.ranked = nil, nil
}

// stepIncomplete advances the wait of a replica, if it lacks records. It must be called for each
// change of the partition, before the replica's directory is reported.
func (s *Set) stepIncomplete(now time.Time, r *Replica, p *metadata.Partition) {
	state, log := s.incomplete[r], r.Log()
	if state == nil || !log.Incomplete() {
		return
	}
	if p.Leader == s.opts.ID {
		for _, d := range log.Health().MissingSegments() {
			_ = log.Health().Waive(d) // the next review tries again
		}
	}
	facts := candidacy.Facts{Image: s.Image(), Partition: p, ID: s.opts.ID, Loss: lossOf(log), TailWait: candidacy.DefaultTailWait}
	if s.opts.ElectionWait != nil {
		facts.TailWait = s.opts.ElectionWait()
	}
	barred := state.Stage() == candidacy.Barred
	state.Step(now, facts)
	if barred && state.Stage() != candidacy.Barred && facts.Loss != candidacy.WaivedSegments {
		s.ranked = append(s.ranked, r.partition)
	}
}

// lossOf classifies what an incomplete log lacks. If it has just become whole, the answer is the
// cautious one.
func lossOf(log *storage.Log) candidacy.Loss {
	h := log.Health()
	segments := h.MissingSegments() // first, because a truncation can turn one into a missing end
	switch {
	case h.LacksSyncedEnd():
	case slices.ContainsFunc(segments, func(d segment.Damage) bool { return !h.Waived(d) }):
		return candidacy.SyncedSegments
	case h.MissingEnd() > 0:
		return candidacy.UnsyncedTail
	case len(segments) > 0:
		return candidacy.WaivedSegments
	}
	return candidacy.SyncedEnd
}

// ReportingIncomplete reports whether the metadata has yet to show an incomplete replica. The
// broker must stay fenced until it does.
func (s *Set) ReportingIncomplete() bool {
	s.changing.Lock()
	defer s.changing.Unlock()
	for r, state := range s.incomplete { // any order
		if p, ok := r.state(); ok && r.role.Load().offline == nil && s.mustReport(state, &p) && p.Directory(s.opts.ID) != state.dir() {
			return true
		}
	}
	return false
}

// reviewIncomplete advances the waits, and reports the replicas that have become whole.
func (s *Set) reviewIncomplete(now time.Time) {
	defer s.noteIncomplete()
	for _, r := range slices.SortedFunc(maps.Keys(s.incomplete), compareReplicas) {
		p, ok := r.state()
		if !ok || r.role.Load().offline != nil {
			delete(s.incomplete, r)
			continue
		}
		s.stepIncomplete(now, r, &p)
		d := s.dirOf(r.Log())
		awaited := p.InISR(s.opts.ID) || slices.Contains(p.ELR, s.opts.ID) || slices.Contains(p.Trusted(), s.opts.ID)
		if awaited && s.incomplete[r].Stage() == candidacy.Unreported {
			s.reportAgain(r, &p)
		}
		s.assign(r, d, &p)
	}
}

// missingEnd returns the finding for a log that has lost its end, if it has.
func (r *Replica) missingEnd() []repair.Finding {
	if end := r.Log().Health().MissingEnd(); end > 0 {
		return []repair.Finding{{First: r.Log().EndOffset(), Last: end - 1, Missing: true, Unsynced: lossOf(r.Log()) == candidacy.UnsyncedTail, Why: "the log has lost its end"}}
	}
	return nil
}
