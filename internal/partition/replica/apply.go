package replica

import (
	"iter"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/placement"
	"github.com/highwater/highwater/internal/partition/replication"
)

// Apply applies a new image. changes contains the differences from the previous one. Apply creates
// replicas, makes them lead or follow, stops them and deletes them. A log is deleted only if a
// committed record removed its topic or replica, or if it is a redundant copy of another log.
func (s *Set) Apply(now time.Time, image *metadata.Image, changes *metadata.Changes) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.finishRemovals(func(m *removal) bool { return !m.mayOutlast(image, s.opts.ID) })
	defer s.dirs.NoteReplaced()
	defer s.applyRole(now, image)()
	if s.setImage(image) {
		defer s.applyRacks(now)
	}
	s.settleClaims()
	s.releaseDue = s.releaseDue || mayReleaseKept(changes)
	defer s.releaseKept()
	s.removeRenamed(changes)
	s.dirs.PruneAbsent(image, changes)
	for c := range changes.Topics() {
		if c.Deleted {
			s.removeDeleted(c.ID, c.Name)
			continue
		}
		t := image.TopicByID(c.ID)
		if t == nil {
			continue
		}
		if c.Created {
			s.applyTopic(now, image, t, t.Partitions())
			continue
		}
		s.applyTopic(now, image, t, func(yield func(int32, metadata.Partition) bool) {
			for id := range c.Partitions() {
				if p, ok := t.Partition(id); ok && !yield(id, p) {
					return
				}
			}
		})
	}
}

// Start applies all topics of the first image containing this broker's registration. Logs on disk
// that are missing in the image, or have a different topic id there, are renamed to …-stray. Start
// deletes no log except a redundant copy left behind by a move between directories.
func (s *Set) Start(now time.Time, image *metadata.Image) {
	s.changing.Lock()
	defer s.changing.Unlock()
	defer s.applyRole(now, image)()
	s.setImage(image)
	defer s.releaseKept()
	for _, d := range s.Dirs() {
		s.keepFound(d)
		s.dirs.SetAsideStrays(image, d, s.claimable)
	}
	s.dirs.SetAsideBroken(image)
	s.dirs.ResolveDuplicates(image)
	s.claim()
	s.dirs.ResolveFutures(image)
	s.starting = true
	for t := range image.Topics() {
		s.applyTopic(now, image, t, t.Partitions())
	}
	s.starting = false
	served := s.served()
	s.dirs.NoteAbsent()
	s.dirs.NoteReplaced()
	s.dirs.NoteMissing(image, served)
	s.incomplete.flush(s.opts.Note)
	s.dirs.NoteRenamed(image, served)
	s.reportLogEnds()
	s.reportSavedDamage()
}

func (s *Set) applyTopic(now time.Time, image *metadata.Image, t *metadata.Topic, partitions iter.Seq2[int32, metadata.Partition]) {
	s.mu.RLock()
	have := s.byName[t.Name]
	s.mu.RUnlock()
	if have != nil && have.id != t.ID {
		s.removeTopic(have) // the topic was deleted and recreated between two images
		have = nil
	}
	restoration := undelete.RestorationOf(image, t.ID)
	s.restoreKept(now, t, restoration, partitions)
	var config *TopicConfig
	for id, p := range s.withoutStalled(have, partitions) {
		r := have.get(id)
		if !p.HasReplica(s.opts.ID) {
			if r != nil {
				s.removeReplica(r)
			}
			tp := kafka.TopicPartition{Topic: t.Name, Partition: id}
			s.dirs.SetAbsent(tp, nil)
			if !s.awaitsReports(&p) { // see claim
				s.dirs.MarkStrayBroken(tp, placement.ErrNoReplica)
			}
			continue
		}
		if p.Leader == kafka.NoBroker {
			s.leaderless.Add(kafka.TopicPartition{Topic: t.Name, Partition: id})
		}
		source, isSource := restoration.Awaits(s.opts.ID, id, &p)
		if r == nil {
			if isSource && !source.Missing && s.lacksKept(kafka.TopicPartition{Topic: t.Name, Partition: id}) {
				s.reportLost(t, id, &p)
				continue
			}
			if config == nil {
				c := s.opts.Config(image, t.Name)
				config = &c
			}
			r = s.addReplica(now, t, id, &p, config)
			if r == nil {
				s.handOverAbsent(t, id, &p)
				continue
			}
			if have == nil {
				s.mu.RLock()
				have = s.byName[t.Name]
				s.mu.RUnlock()
			}
		} else if r.role.Load().offline != nil {
			r.HandOver()
		} else if r.Log().Dir().Err() == nil && r.movesTo() == nil {
			s.stepIncomplete(now, r, &p)
			s.assign(r, &p)
		}
		r.setAdding(p.Adding)
		move, replacing := safeguard.MoveOf(image, t.ID, id, &p)
		r.replacesLost.Store(replacing && move.To == s.opts.ID)
		changesFetcher := r.updateSyncState(&p)
		r.considerPause(&p)
		r.considerHold(image, &p)
		r.considerEnd(&p)
		state := replication.Partition{
			Replicas: p.Replicas, ISR: p.ISR, AddingReplicas: p.Adding, RemovingReplicas: p.Removing, Leader: p.Leader,
			LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, Recovering: p.Recovery == metadata.Recovering, Racks: *s.racks.Load(),
		}
		if p.Leader == s.opts.ID {
			if config == nil {
				c := s.opts.Config(image, t.Name)
				config = &c
			}
			r.inheritFromKept(now, restoration, &p)
			r.Lead(now, state, config.MinISR)
			r.reportEnd(now)
		} else if ro := r.role.Load(); ro.leads || ro.epoch != p.LeaderEpoch || ro.leader != p.Leader {
			r.Follow(state)
		} else if changesFetcher {
			r.following()
		}
	}
}

// addReplica opens or creates a partition's log and adds the replica to the set. It returns nil if
// there is no usable log.
func (s *Set) addReplica(now time.Time, t *metadata.Topic, id int32, p *metadata.Partition, c *TopicConfig) *Replica {
	tp := kafka.TopicPartition{Topic: t.Name, Partition: id}
	if s.dirs.IsBroken(tp) {
		return nil // the files may be the only copy; they were already reported
	}
	log := s.dirs.Log(tp)
	created := log == nil
	if created {
		err := s.checkRecovering(kafka.TopicIDPartition{TopicID: t.ID, Partition: id}, p)
		if err == nil {
			log, err = s.dirs.Create(now, tp, t.ID, p, c.Log)
		}
		known := s.dirs.SetAbsent(tp, err)
		switch {
		case err == nil:
		case s.starting && (placement.IsDirOffline(err) || placement.IsDirMissing(err)):
			return nil // all of these are reported together by NoteAbsent
		default:
			if !known {
				s.opts.Note("log could not be created", tp, err)
			}
			return nil
		}
	} else {
		if log.TopicID().IsZero() {
			if err := log.SetTopicID(t.ID); err != nil {
				s.opts.Note("partition.metadata could not be written", tp, err)
			}
		}
		log.SetConfig(c.Log)
		log.Tier().UnmarkIfEnded()
		if s.opts.Remote == nil && log.Tier().Ending() {
			_ = s.RepairRemoteOnly(now, log) // an error takes the directory offline
		}
	}
	r := &Replica{set: s, partition: tp, topicID: t.ID, openedEnd: log.EndOffset()}
	if s.opts.Detach != nil {
		r.stall = newStall()
	}
	r.log.Store(log)
	r.setThrottled(c)
	r.highWatermark.Store(log.HighWatermark())
	r.role.Store(&role{leader: kafka.NoBroker, epoch: kafka.NoLeaderEpoch})
	s.enter(t, r)
	r.considerOpenedLog(p, created)
	s.checkIncomplete(now, r, p)
	if !s.ledger.Doubts(r.key()) {
		s.resumeMove(r)
	}
	if r.movesTo() == nil {
		s.assign(r, p)
	}
	return r
}

func (s *Set) enter(t *metadata.Topic, r *Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.byName[t.Name]
	if e == nil {
		e = &topic{name: t.Name, id: t.ID}
		s.byName[t.Name], s.byID[t.ID] = e, e
	}
	if s.opts.Count {
		r.counters = &e.counters
	}
	id := int(r.partition.Partition)
	if id >= len(e.partitions) {
		e.partitions = append(e.partitions, make([]*Replica, id+1-len(e.partitions))...)
	}
	e.partitions[id] = r
}

// removeDeleted removes the replicas of a deleted topic, also the broken ones.
func (s *Set) removeDeleted(id kafka.TopicID, name string) {
	s.mu.RLock()
	t := s.byID[id]
	s.mu.RUnlock()
	if t != nil {
		s.removeTopic(t)
	}
	for _, tp := range s.dirs.Broken() {
		if tp.Topic == name {
			s.dirs.MarkStrayBroken(tp, placement.ErrDeleted)
		}
	}
}

func (s *Set) removeTopic(t *topic) {
	s.mu.Lock()
	t.counters.addTo(&s.removedCounts)
	delete(s.byName, t.name)
	delete(s.byID, t.id)
	s.mu.Unlock()
	for i, r := range t.partitions {
		if r != nil && s.postponeRemoval(r, kerr.UnknownTopicOrPartition, s.dirs.Delete) {
			t.partitions[i] = nil
		}
	}
	s.syncToKeep(t)
	for _, r := range t.partitions {
		if r != nil {
			s.deleteLog(r, kerr.UnknownTopicOrPartition, s.dirs.Delete)
		}
	}
}

func (s *Set) removeReplica(r *Replica) {
	s.leave(r)
	led := r.role.Load().leads
	remove := func(d *Dir, log *storage.Log) {
		if led {
			r.saveEarlyAcksOfRemoved(log)
		}
		s.dirs.DeleteMoved(d, log)
	}
	if !s.postponeRemoval(r, kerr.NotLeaderOrFollower, remove) {
		s.deleteLog(r, kerr.NotLeaderOrFollower, remove)
	}
}

// leave undoes enter.
func (s *Set) leave(r *Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.byName[r.partition.Topic]; t.get(r.partition.Partition) == r {
		t.partitions[r.partition.Partition] = nil
		if !slices.ContainsFunc(t.partitions, func(r *Replica) bool { return r != nil }) {
			t.counters.addTo(&s.removedCounts)
			delete(s.byName, t.name)
			delete(s.byID, t.id)
		}
	}
}

// deleteLog stops a replica and deletes its log. Pending appends fail with the error why.
func (s *Set) deleteLog(r *Replica, why error, remove func(*Dir, *storage.Log)) {
	intact := !s.ledger.Doubts(r.key())
	r.stop(why)
	s.ledger.Forget(r.key())
	s.endMove(r, false)
	s.deleteWaitingCopies(r)
	s.deleteCancelled(r)
	if d := s.dirs.Of(r.Log()); !s.keep(d, r.Log(), intact) {
		remove(d, r.Log())
	}
}

// Review ends the waits whose time is up, and reports the replicas that have become whole. Call it
// about once a second.
func (s *Set) Review(now time.Time) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.finishRemovals(func(m *removal) bool { return !hangs(m.dir) })
	s.reviewIncomplete(now)
	s.reviewEnds(now)
	s.reportHandoverProgress()
	s.reportLogEnds()
	s.reportDamage(nil)
}

// Configure applies a change to a topic's configuration.
func (s *Set) Configure(now time.Time, image *metadata.Image, name string) {
	s.mu.RLock()
	t := s.byName[name]
	var replicas []*Replica
	if t != nil {
		replicas = slices.Clone(t.partitions)
	}
	s.mu.RUnlock()
	if t == nil {
		return
	}
	c := s.opts.Config(image, name)
	for _, r := range replicas {
		if r != nil {
			r.applyConfig(now, &c)
		}
	}
}
