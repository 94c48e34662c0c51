package replica

// A single replica can fail while its log directory works. The controller only knows of failed
// directories, so the broker reports the replica's directory as lost. The controller then removes
// the replica from the ISR and doesn't elect it. The broker reports the real directory again when
// it has opened the log.

import (
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/partition/storage"
)

// assign reports the directory of a replica to the controller, unless the metadata is already up to
// date or the metadata version doesn't support directories. The caller must hold Set.changing.
func (s *Set) assign(r *Replica, d *Dir, p *metadata.Partition) {
	s.noteCaughtUp(r, p)
	if s.reportIncomplete(r, p) || s.withholds(r, d, p) || d.ID.IsZero() || p.Directory(s.opts.ID) == d.ID || !s.Image().MetadataVersion().Facts().DirectoryAssignmentSupported {
		return
	}
	if p.Leader == kafka.NoBroker && s.lacks(p.Directory(s.opts.ID)) && !p.Incomplete(s.opts.ID) {
		s.returning[r.key()] = reported // so withholds sends the second report that an election needs
	}
	if r.resigned.Load() && s.opts.AssignedSameLog != nil {
		s.opts.AssignedSameLog(r.key(), d.ID)
		return
	}
	s.opts.Assigned(r.key(), d.ID, nil)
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
		state.had = end
	}
	reported, reports := p.Directory(s.opts.ID) == state.dir(), s.mustReport(state, p)
	if end > 0 && p.Leader != kafka.NoBroker && p.InISR(s.opts.ID) && (reported || !reports) || !log.Incomplete() {
		_ = log.Health().AcceptEnd() // an error takes the directory offline
	}
	if !log.Incomplete() {
		if reports && reported && p.Leader == kafka.NoBroker {
			return false // reviewIncomplete comes back
		}
		if reports && !reported && s.returning[r.key()].passed(s.opts.ID, p) {
			// The first report may still be on its way. Or an election needs this one again, as in
			// reviewIncomplete.
			s.opts.Assigned(r.key(), s.dirOf(log).ID, nil)
		}
		delete(s.incomplete, r)
		if !s.onProbation(r) {
			s.resumeMove(r)
		}
		return false
	}
	if reports && !reported {
		s.opts.Assigned(r.key(), state.dir(), nil)
	}
	return reports || p.Leader == s.opts.ID && p.Incomplete(s.opts.ID)
}

// mustReport reports whether the metadata must show a replica as incomplete. A recovered quorum
// compares all copies by itself.
func (s *Set) mustReport(state *incomplete, p *metadata.Partition) bool {
	return state.Stage() != candidacy.Unreported && p.Leader != s.opts.ID && s.Image().MetadataVersion().Facts().DirectoryAssignmentSupported && !s.awaitsReports(p)
}

// withholds reports whether the controller must not learn yet that r is in d. It is called for
// each change of the partition.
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
			// Kafka's controller holds an election for each report, but with the old directory.
			s.opts.Assigned(r.key(), d.ID, nil)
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
// the ELR. The mark never ends: a log that is reopened or copied again gets a new Replica.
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
	if broken || p.Leader == s.opts.ID && len(p.ISR) > 1 {
		s.reportLost(t, id, p)
	}
}

func (s *Set) reportLost(t *metadata.Topic, id int32, p *metadata.Partition) {
	if p.InISR(s.opts.ID) && len(p.Replicas) > 1 && p.Directory(s.opts.ID) != kafka.DirLost && s.Image().MetadataVersion().Facts().DirectoryAssignmentSupported {
		s.opts.Assigned(kafka.TopicIDPartition{TopicID: t.ID, Partition: id}, kafka.DirLost, nil)
	}
}

// fenceFetches reports whether the earlier fetches of a failed replica outside the ISR can no
// longer bring it in. Its log must not get shorter before that. The report of a lost replica begins
// a leader epoch, which fences them.
func (r *Replica) fenceFetches(p *metadata.Partition) bool {
	s := r.set
	if p.Incomplete(s.opts.ID) || !s.Image().MetadataVersion().Facts().DirectoryAssignmentSupported {
		return true // it can't be elected cleanly, or can't be reported
	}
	if !r.fetchesFenced.Load() {
		s.opts.Assigned(r.key(), kafka.DirLost, func() { r.fetchesFenced.Store(true) })
	}
	return r.fetchesFenced.Load()
}
