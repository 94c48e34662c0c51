package remote

// A sweep deletes the segments of topics that are gone, or whose tiering was switched off. Their
// replicas may be gone too. So the leader of the catalogue's partition sweeps, and because that may
// run Kafka, also each partition's last leader.
//
// To a broker with old metadata, a new topic looks like a deleted one. So a sweep first lists the
// segments, and then waits for metadata that is newer than all of them.
//
// Tiering may be on again before a deletion arrives, and replicas would then drop records because
// of a segment that is about to go. So a sweep first announces itself in the catalogue, which dooms
// the segments. It deletes them if tiering is still off afterwards. A replica that sees it on
// again, and then reads the catalogue, can't miss the announcement.
//
// While the topic exists, a sweep also waits for its replicas; see tiered/ending.go.

import (
	"context"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/tiered"
)

// unwanted reports whether an image says that a partition's remote segments must go.
func (m *Manager) unwanted(image *metadata.Image, p tiered.Partition) bool {
	if m.o.HoldsDeletions(image) {
		return false
	}
	t := image.TopicByID(p.TopicID)
	if t == nil {
		return !undelete.Has(image, p.TopicID)
	}
	return ModeOf(image, t.Name) == storage.TierDeleted
}

// ModeOf returns what a topic's own configs say about remote storage.
func ModeOf(image *metadata.Image, topic string) storage.TierMode {
	switch {
	case kafka.IsInternalTopic(topic) || topic == kafka.RemoteLogMetadata:
	case isSet(image, topic, "remote.storage.enable"):
		return storage.TierOn
	case isSet(image, topic, "remote.log.delete.on.disable"):
		return storage.TierDeleted
	}
	return storage.TierOff
}

// MayHaveEnded reports whether the configs of a topic that isn't tiered look as if it has been.
// Switching tiering off sets one of these keys.
func MayHaveEnded(image *metadata.Image, topic string) bool {
	if image.Topic(kafka.RemoteLogMetadata) == nil || kafka.IsInternalTopic(topic) || topic == kafka.RemoteLogMetadata {
		return false
	}
	_, hasKey := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, "remote.storage.enable")
	return hasKey || isSet(image, topic, "remote.log.delete.on.disable")
}

func isSet(image *metadata.Image, topic, key string) bool {
	value, _ := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, key)
	return strings.EqualFold(strings.TrimSpace(value), "true")
}

func (s *shard) leads() bool {
	t := s.m.o.Replicas().Image().Topic(kafka.RemoteLogMetadata)
	if t == nil {
		return false
	}
	p, ok := t.Partition(s.number)
	return ok && p.Leader == s.m.o.ID
}

// sweeps reports whether the shard needs rounds even without replicas.
func (s *shard) sweeps() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.led) > 0 || s.leads()
}

// beginSweep queues a sweep, if one seems to be needed.
func (s *shard) beginSweep() {
	m := s.m
	candidates := s.candidates()
	if len(candidates) == 0 || s.inSweep.Swap(true) {
		return
	}
	m.deleters.add(func(ctx context.Context) {
		defer s.inSweep.Store(false)
		if err := m.o.AwaitMetadata(ctx); err != nil {
			m.warn("could not confirm that remote segments must be deleted; retrying", candidates[0][0].Partition, err)
			return
		}
		for _, segments := range candidates {
			s.sweep(ctx, segments)
		}
	})
}

// sweep deletes the segments of one partition, or dooms them for the next sweep.
func (s *shard) sweep(ctx context.Context, segments []*tiered.Segment) {
	m, p := s.m, segments[0].Partition
	doomed := !slices.ContainsFunc(segments, func(s *tiered.Segment) bool { return !s.Doomed })
	due := func() (due bool) {
		s.locked(func() { due = s.dueLocked(m.o.Replicas().Image(), p) })
		return due
	}
	if doomed || !exists(m.o.Replicas().Image(), p) {
		m.deleteAll(ctx, segments, due)
	} else if due() && m.mayDelete(p) {
		_, err := s.write(ctx, tiered.Segment{Partition: p, ID: tiered.SweepID}, tiered.DeleteStarted)
		m.warn("could not delete remote segment; retrying", p, err)
		m.Wake()
	}
}

func exists(image *metadata.Image, p tiered.Partition) bool {
	return image.TopicByID(p.TopicID) != nil || undelete.Has(image, p.TopicID)
}

// noteLocked updates seen.
func (s *shard) noteLocked(image *metadata.Image, p tiered.Partition) {
	if exists(image, p) {
		s.seen[p.Key()] = image.Provenance().Epoch
	}
}

// dueLocked is like unwanted. But a quorum that was recovered from an old copy lacks topics that
// nobody has deleted. So this broker must have seen the topic since the last recovery.
func (s *shard) dueLocked(image *metadata.Image, p tiered.Partition) bool {
	s.noteLocked(image, p)
	return s.m.unwanted(image, p) && !s.awaitsReplicasLocked(image, p) && image.Provenance().Epoch-s.seen[p.Key()] <= s.m.o.RecoveryEpochStep/2
}

func (s *shard) awaitsReplicasLocked(image *metadata.Image, p tiered.Partition) bool {
	state, _ := stateOf(image, p)
	return len(s.catalog.Reports(p).Awaited(s.catalog.List(p), state.Replicas, state.PartitionEpoch)) > 0
}

// candidates returns the segments of each partition that this broker should sweep.
func (s *shard) candidates() (all [][]*tiered.Segment) {
	image, leads := s.m.o.Replicas().Image(), s.leads()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.catalog.Partitions() {
		if !s.dueLocked(image, p) {
			continue
		}
		if segments := s.catalog.List(p).Segments; len(segments) > 0 && (leads || s.led[p.Key()]) {
			all = append(all, segments)
		} else if len(segments) == 0 && !exists(image, p) {
			s.catalog.Forget(p)
			delete(s.seen, p.Key())
		}
	}
	return all
}
