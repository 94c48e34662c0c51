package replica

// The metadata of a recovered quorum may be older than a reassignment. The brokers that it names
// have then deleted their logs, and others have the records. So while a partition waits for its
// first leader, a broker reports a replica without a log as lost, instead of creating an empty log
// that could win. And it claims a log that the metadata doesn't give it, by reporting its
// directory. The controller then adds this broker to the replicas.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/partition/placement"
)

var errNoLog = errors.New("the quorum was recovered, and this broker has no log to report; it copies the partition once another broker leads it")

func (s *Set) awaitsReports(p *metadata.Partition) bool {
	image := s.Image()
	return s.opts.AwaitsReports != nil && s.opts.AwaitsReports(image, p) && candidacy.CanReport(image)
}

// checkRecovering returns an error if a recovery forbids an empty log. A replica that a
// reassignment adds may have one, so that an operator can give the records up.
func (s *Set) checkRecovering(key kafka.TopicIDPartition, p *metadata.Partition) error {
	if !s.awaitsReports(p) || slices.Contains(p.Adding, s.opts.ID) {
		return nil
	}
	if err := s.dirs.CheckAllOnline(); err != nil {
		return err
	}
	if dir := p.Directory(s.opts.ID); dir != kafka.DirLost {
		if err := s.dirs.CheckPresent(dir); err != nil {
			return err // only the operator knows whether that disk is lost
		}
		s.report().lost(key, nil)
	}
	return errNoLog
}

// claimable reports whether l is the log of a waiting partition of which this broker is no replica.
func (s *Set) claimable(l *storage.Log) bool {
	t := s.Image().Topic(l.Partition().Topic)
	return t != nil && t.ID == l.TopicID() && s.awaitsClaim(l.Partition())
}

// awaitsClaim reports whether tp is a waiting partition of which this broker is no replica.
func (s *Set) awaitsClaim(tp kafka.TopicPartition) bool {
	t := s.Image().Topic(tp.Topic)
	if t == nil {
		return false
	}
	p, ok := t.Partition(tp.Partition)
	return ok && !p.HasReplica(s.opts.ID) && s.awaitsReports(&p)
}

// claim reports the claimable logs, also those that the start has refused. The quorum then waits
// until they are repaired, or until an operator gives them up.
func (s *Set) claim() {
	for _, d := range s.Dirs() {
		for _, l := range d.Logs() {
			tp := l.Partition()
			if s.claimable(l) {
				s.claims = append(s.claims, tp)
				s.report().stored(kafka.TopicIDPartition{TopicID: l.TopicID(), Partition: tp.Partition}, d)
			}
		}
	}
	for _, tp := range s.dirs.Broken() {
		if !s.awaitsClaim(tp) || s.dirs.Log(tp) != nil {
			continue
		}
		if d := s.dirs.HolderOf(tp); d != nil {
			s.claims = append(s.claims, tp)
			s.report().stored(kafka.TopicIDPartition{TopicID: s.Image().Topic(tp.Topic).ID, Partition: tp.Partition}, d)
		}
	}
	if len(s.claims) > 0 {
		s.opts.Note("offering logs to the recovered quorum", s.claims[0], fmt.Errorf("its metadata places %s on other brokers", placement.List(s.claims)))
	}
}

// settleClaims forgets the claims that the controller has granted, and sets the logs of those aside
// that came too late.
func (s *Set) settleClaims() {
	s.claims = slices.DeleteFunc(s.claims, func(tp kafka.TopicPartition) bool {
		l := s.dirs.Log(tp)
		if l == nil { // applyTopic sets a refused log aside
			return !s.dirs.IsBroken(tp) || !s.awaitsClaim(tp)
		}
		if s.claimable(l) {
			return false
		}
		if why := s.dirs.StrayBecause(s.Image(), l); why != nil {
			s.dirs.MarkStray("partition", s.dirs.Of(l), l, why)
		}
		return true
	})
}

// Claiming reports whether the controller has yet to answer a claim.
func (s *Set) Claiming() bool {
	s.changing.Lock()
	defer s.changing.Unlock()
	return len(s.claims) > 0
}
