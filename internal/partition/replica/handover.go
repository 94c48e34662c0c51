package replica

// A single replica can fail while its log directory works. The controller only knows of failed
// directories, so the broker reports the replica's directory as lost. The controller then removes
// the replica from the ISR and doesn't elect it. The broker reports the real directory again when
// it has opened the log.

import (
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/storage"
)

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
