package replica

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/storage"
)

// SpaceFreed creates the replicas that a full directory has refused. Call it when a directory is
// no longer full.
func (s *Set) SpaceFreed(now time.Time) {
	s.changing.Lock()
	defer s.changing.Unlock()
	defer s.noteReplaced()
	var refused []kafka.TopicPartition
	s.mu.RLock()
	for tp, why := range s.absent { // any order: they are sorted below
		if errors.Is(why, storage.ErrFull) {
			refused = append(refused, tp)
		}
	}
	s.mu.RUnlock()
	slices.SortFunc(refused, func(a, b kafka.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	image := s.Image()
	for _, tp := range refused {
		if t := image.Topic(tp.Topic); t != nil && t.Has(tp.Partition) {
			state, _ := t.Partition(tp.Partition)
			s.applyTopic(now, image, t, func(yield func(int32, metadata.Partition) bool) { yield(tp.Partition, state) })
		}
	}
}
