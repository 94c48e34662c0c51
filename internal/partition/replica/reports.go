package replica

// A broker has one way to tell the controller about a single replica: it reports the replica's
// directory (KIP-858). All such reports are made here. They have these meanings:
//
//	meaning     directory            the controller then
//	stored      the real one         may elect the replica, or adds it in a recovered quorum
//	moving      the move's target    records it, after which the move may end
//	lost        DirLost              removes the replica from the ISR, and doesn't elect it
//	incomplete  see incomplete.dir   prefers other replicas; see package candidacy
//	unplaced    DirUnassigned        forgets the old disk, so that the broker creates a log
//
// A replica is lost if it has failed while its log directory works, or if it resigns as the leader.
// For a replica with an open log, Set.assign chooses the report.

import (
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/partition/storage"
)

// reporter sends the reports. It takes no locks.
type reporter struct {
	send        func(p kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func())
	sendSameLog func(p kafka.TopicIDPartition, dir kafka.DirectoryID) // may be nil
}

func (s *Set) report() reporter { return reporter{s.opts.Assigned, s.opts.AssignedSameLog} }

func (t reporter) stored(p kafka.TopicIDPartition, d *Dir) { t.send(p, d.ID, nil) }

// stillStored is stored for a replica that has only resigned, and so may stay in the ELR.
func (t reporter) stillStored(p kafka.TopicIDPartition, d *Dir) {
	if t.sendSameLog == nil {
		t.stored(p, d)
		return
	}
	t.sendSameLog(p, d.ID)
}

func (t reporter) moving(p kafka.TopicIDPartition, to *Dir, accepted func()) {
	t.send(p, to.ID, accepted)
}

func (t reporter) lost(p kafka.TopicIDPartition, accepted func()) { t.send(p, kafka.DirLost, accepted) }

func (t reporter) incomplete(p kafka.TopicIDPartition, i *incomplete) { t.send(p, i.dir(), nil) }

func (t reporter) unplaced(p kafka.TopicIDPartition) { t.send(p, kafka.DirUnassigned, nil) }

// canReport reports whether the metadata has directories.
func (s *Set) canReport() bool {
	return s.Image().MetadataVersion().Facts().DirectoryAssignmentSupported
}

// assign makes the report that is due for a replica in d. It must be called for each change of the
// partition, with Set.changing held. The first rule that applies decides:
//
//  1. A replica that lacks records is reported as incomplete, while the metadata must show that.
//  2. A replica on probation stays lost; see revive.go.
//  3. Any other is reported as stored, unless the metadata says so already.
func (s *Set) assign(r *Replica, d *Dir, p *metadata.Partition) {
	s.noteCaughtUp(r, p)
	if s.reportIncomplete(r, p) || s.withholds(r, d, p) {
		return
	}
	listed := p.Directory(s.opts.ID)
	if d.ID.IsZero() || listed == d.ID || !s.canReport() {
		return
	}
	if p.Leader == kafka.NoBroker && s.lacks(listed) && !p.Incomplete(s.opts.ID) {
		s.returning[r.key()] = reported // so withholds sends the second report that an election needs
	}
	if r.resigned.Load() {
		s.report().stillStored(r.key(), d)
	} else {
		s.report().stored(r.key(), d)
	}
}

// reportIncomplete is rule 1. It returns false if the real directory may be reported instead.
func (s *Set) reportIncomplete(r *Replica, p *metadata.Partition) bool {
	state, log := s.incomplete[r], r.Log()
	if state == nil {
		return false
	}
	end := log.Health().MissingEnd()
	if end > 0 { // a truncation may have caused it
		state.had = end
	}
	mustShow := s.mustReport(state, p)
	due := mustShow && p.Directory(s.opts.ID) != state.dir()
	// Until the controller knows of the loss, a place in the ISR proves nothing.
	caughtUp := end > 0 && p.Leader != kafka.NoBroker && p.InISR(s.opts.ID) && !due
	if caughtUp || !log.Incomplete() {
		_ = log.Health().AcceptEnd() // an error takes the directory offline
	}
	if log.Incomplete() {
		if due {
			s.report().incomplete(r.key(), state)
		}
		leadsIncomplete := p.Leader == s.opts.ID && p.Incomplete(s.opts.ID)
		return mustShow || leadsIncomplete
	}
	if mustShow && !due && p.Leader == kafka.NoBroker {
		return false // reviewIncomplete comes back
	}
	if due { // the report as incomplete may still be on its way
		s.reportAgain(r, p)
	}
	delete(s.incomplete, r)
	if !s.onProbation(r) {
		s.resumeMove(r)
	}
	return false
}

// reportAgain reports a replica as stored even if the metadata says so, unless it is on probation.
// Other controllers hold an election for each report, but with the directory from before it.
func (s *Set) reportAgain(r *Replica, p *metadata.Partition) {
	if s.returning[r.key()].passed(s.opts.ID, p) {
		s.report().stored(r.key(), s.dirOf(r.Log()))
	}
}

// mustReport reports whether the metadata must show a replica as incomplete. A recovered quorum
// compares all copies by itself.
func (s *Set) mustReport(state *incomplete, p *metadata.Partition) bool {
	return state.Stage() != candidacy.Unreported && p.Leader != s.opts.ID && s.canReport() && !s.awaitsReports(p)
}

// withholds is rule 2. It reports whether the controller must not learn yet that r is in d.
func (s *Set) withholds(r *Replica, d *Dir, p *metadata.Partition) bool {
	state, returns := s.returning[r.key()]
	switch {
	case p.Directory(s.opts.ID) == kafka.DirLost, returns && p.Incomplete(s.opts.ID):
		if !state.passed(s.opts.ID, p) {
			return true
		}
		s.returning[r.key()] = reported
	case returns:
		delete(s.returning, r.key())
		if p.Leader == kafka.NoBroker && p.Directory(s.opts.ID) == d.ID {
			s.reportAgain(r, p)
		}
		if !s.onProbation(r) {
			s.resumeMove(r)
		}
	}
	return false
}

// HandOver lets other replicas take over from this one, which has failed. It takes no locks.
func (r *Replica) HandOver() {
	if t := r.set.Image().TopicByID(r.topicID); t != nil {
		// The controller handles a failed directory, except for its incomplete replicas.
		if p, ok := t.Partition(r.partition.Partition); ok && (r.Log().Dir().Err() == nil || p.Incomplete(r.set.opts.ID)) {
			r.set.reportLost(t, r.partition.Partition, &p)
		}
	}
}

// resign is HandOver for a leader whose log stays in service. It loses no record, so it may stay in
// the ELR. Nothing ends the mark: a log that is reopened or copied gets a new Replica.
func (r *Replica) resign() {
	r.resigned.Store(true)
	r.HandOver()
}

// handOverAbsent lets other replicas take over from one whose log couldn't be opened or created.
func (s *Set) handOverAbsent(t *metadata.Topic, id int32, p *metadata.Partition) {
	tp := kafka.TopicPartition{Topic: t.Name, Partition: id}
	s.mu.RLock()
	broken, why := s.broken[tp] != nil, s.absent[tp]
	s.mu.RUnlock()
	if errors.As(why, new(*offlineDirError)) || errors.As(why, new(*missingDirError)) {
		return // the controller knows about whole directories
	}
	if errors.Is(why, storage.ErrFull) {
		return // it bypasses a full directory, and this replica stays eligible
	}
	// A lost replica is only created as a copy of a leader. So one broker must keep trying.
	blocksOthers := p.Leader == s.opts.ID && len(p.ISR) > 1
	if broken || blocksOthers {
		s.reportLost(t, id, p)
	}
}

func (s *Set) reportLost(t *metadata.Topic, id int32, p *metadata.Partition) {
	if p.InISR(s.opts.ID) && len(p.Replicas) > 1 && p.Directory(s.opts.ID) != kafka.DirLost && s.canReport() {
		s.report().lost(kafka.TopicIDPartition{TopicID: t.ID, Partition: id}, nil)
	}
}

// fenceFetches reports whether the earlier fetches of a failed replica outside the ISR can no
// longer bring it in. Its log must not get shorter before that. The report of a lost replica begins
// a leader epoch, which fences them.
func (r *Replica) fenceFetches(p *metadata.Partition) bool {
	s := r.set
	if p.Incomplete(s.opts.ID) || !s.canReport() {
		return true // it can't be elected cleanly, or can't be reported
	}
	if !r.fetchesFenced.Load() {
		s.report().lost(r.key(), func() { r.fetchesFenced.Store(true) })
	}
	return r.fetchesFenced.Load()
}
