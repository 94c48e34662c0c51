package replica

// A replica whose log is known to lack records must not lead, because the others would drop those
// records too. So before its broker is unfenced, it reports a directory that no broker has; see
// extension.IncompleteDir. No controller elects such a replica cleanly. It follows as usual, and
// reports its real directory once it has caught up and its missing segments are repaired.
//
// Highwater's controller elects it if no better copy can turn up, or in an unclean election.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/repair"
)

// incomplete is the state of a replica that lacks records. Set.changing guards it.
type incomplete struct {
	dir kafka.DirectoryID // to report
	// stuck counts the reviews since all replicas were incomplete and running, but had no leader.
	// Only those count that have seen new metadata, at the offset seen.
	stuck int
	seen  kafka.Offset
}

// stuckReviews is how long Highwater's controller may need to elect the best of several incomplete
// replicas. Other controllers never do. The replicas then report their real directories, so that
// the usual rules apply. The value is a guess.
const stuckReviews = 20

func (i *incomplete) waived() bool { return i.stuck >= stuckReviews }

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

// checkIncomplete must be called for a new replica, before its directory is reported.
func (s *Set) checkIncomplete(now time.Time, r *Replica, p *metadata.Partition) {
	log := r.Log()
	if !log.Incomplete() {
		return
	}
	if len(p.Replicas) > 1 {
		s.incomplete[r] = &incomplete{dir: extension.IncompleteDir(log.Health().MissingEnd())}
		s.lacking = append(s.lacking, r.partition)
		return
	}
	// The missing segments of a tiered log may be uploaded. A repair fetches them or gives them up.
	tiered := log.Tier().On()
	if log.EndOffset() > 0 && (!tiered || log.Health().MissingEnd() > 0) { // noteMissing has the others
		s.opts.Note("the only replica lacks records, and goes on without them", r.partition,
			errors.New("to get them back, stop the node and restore the files from a backup; a missing end can only be restored before the next write"))
	}
	_ = log.Health().AcceptEnd() // errors take the directory offline
	for _, d := range log.Health().MissingSegments() {
		if !tiered {
			_ = log.Health().Accept(d, now)
		}
	}
}

// noteIncomplete reports the new incomplete replicas in one line. A power failure can make many.
func (s *Set) noteIncomplete() {
	if len(s.lacking) == 0 {
		return
	}
	slices.SortFunc(s.lacking, comparePartitions)
	s.opts.Note("replicas lack records, and won't lead while others may have them", s.lacking[0],
		fmt.Errorf("the records of %s are copied once another replica leads. If none does, highwater doctor names the way out", list(s.lacking)))
	s.lacking = nil
}

// reportIncomplete reports a replica that lacks records. It returns false if the real directory may
// be reported instead. It is called for each change of the partition.
func (s *Set) reportIncomplete(r *Replica, p *metadata.Partition) bool {
	state, log := s.incomplete[r], r.Log()
	if state == nil {
		return false
	}
	end := log.Health().MissingEnd()
	if end > 0 { // a truncation may have caused it
		state.dir = extension.IncompleteDir(end)
	}
	reported, reports := p.Directory(s.opts.ID) == state.dir, s.mustReport(state, p)
	if end > 0 && p.Leader != kafka.NoBroker && p.InISR(s.opts.ID) && (reported || !reports) || !log.Incomplete() {
		_ = log.Health().AcceptEnd() // an error takes the directory offline
	}
	if !log.Incomplete() {
		if reports && reported && p.Leader == kafka.NoBroker {
			return false // ReviewIncomplete comes back
		}
		if reports && !reported && s.returning[r.key()].passed(s.opts.ID, p) {
			// The first report may still be on its way. Or an election needs this one again, as in
			// ReviewIncomplete.
			s.opts.Assigned(r.key(), s.dirOf(log).ID, nil)
		}
		delete(s.incomplete, r)
		if !s.onProbation(r) {
			s.resumeMove(r)
		}
		return false
	}
	if reports && !reported {
		s.opts.Assigned(r.key(), state.dir, nil)
	}
	return reports || p.Leader == s.opts.ID && p.Incomplete(s.opts.ID)
}

// mustReport reports whether the metadata must show a replica as incomplete. A recovered quorum
// compares all copies by itself.
func (s *Set) mustReport(state *incomplete, p *metadata.Partition) bool {
	return !state.waived() && p.Leader != s.opts.ID && s.Image().MetadataVersion().Facts().DirectoryAssignmentSupported && !s.awaitsReports(p)
}

// ReportingIncomplete reports whether the metadata has yet to show an incomplete replica. The
// broker must stay fenced until it does.
func (s *Set) ReportingIncomplete() bool {
	s.changing.Lock()
	defer s.changing.Unlock()
	for r, state := range s.incomplete { // any order
		if p, ok := r.state(); ok && r.role.Load().offline == nil && s.mustReport(state, &p) && p.Directory(s.opts.ID) != state.dir {
			return true
		}
	}
	return false
}

// ReviewIncomplete reports the replicas that have become whole. Call it about once a second.
func (s *Set) ReviewIncomplete() {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.noteIncomplete()
	for _, r := range slices.SortedFunc(maps.Keys(s.incomplete), compareReplicas) {
		p, ok := r.state()
		if !ok || r.role.Load().offline != nil {
			delete(s.incomplete, r)
			continue
		}
		state, offset, d := s.incomplete[r], s.Image().Provenance().Offset, s.dirOf(r.Log())
		switch all := !slices.ContainsFunc(p.Replicas, func(id kafka.BrokerID) bool { return !p.Incomplete(id) }); {
		case !s.onlyLacksLeader(&p):
			state.stuck = 0
		case (all || state.stuck > 0) && offset != state.seen: // the others may have given up already
			state.stuck, state.seen = state.stuck+1, offset
		}
		if state.waived() && s.returning[r.key()].passed(s.opts.ID, &p) {
			// Other controllers hold an election for each report, but with the old directory.
			s.opts.Assigned(r.key(), d.ID, nil)
		}
		s.assign(r, d, &p)
	}
}

// onlyLacksLeader reports whether a partition has no leader although all of its brokers run.
func (s *Set) onlyLacksLeader(p *metadata.Partition) bool {
	return p.Leader == kafka.NoBroker && !slices.ContainsFunc(p.Replicas, func(id kafka.BrokerID) bool {
		b := s.Image().Broker(id)
		return b == nil || !b.Active()
	})
}

// missingEnd returns the finding for a log that has lost its end, if it has.
func (r *Replica) missingEnd() []repair.Finding {
	if end := r.Log().Health().MissingEnd(); end > 0 {
		return []repair.Finding{{First: r.Log().EndOffset(), Last: end - 1, Missing: true, Why: "the log has lost its end"}}
	}
	return nil
}
