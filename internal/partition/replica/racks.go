package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// setImage replaces the image, and reports whether it has another rule for racks.
func (s *Set) setImage(image *metadata.Image) (otherRacks bool) {
	s.image.Store(image)
	was, now := s.racks.Load(), safeguard.RackRule(image)
	otherRacks = was == nil || was.Min != now.Min || !maps.Equal(was.Racks, now.Racks)
	if otherRacks {
		s.racks.Store(&now)
	}
	return otherRacks
}

// applyRacks passes a new rule to the leaders. It must follow the partitions of the same image,
// because a replica that no longer leads must not commit under a lower rule.
func (s *Set) applyRacks(now time.Time) {
	for _, r := range s.sorted() {
		r.applyRacks(now)
	}
}

func (r *Replica) applyRacks(now time.Time) {
	r.unlessStalled(metadataWork, func() {
		_ = r.step(func(a *after) error {
			if r.leader != nil {
				r.applyLocked(a, r.leader.SetRacks(*r.set.racks.Load(), now))
			}
			return nil
		})
	}, r.catchUp)
}

// spans reports whether some replicas of a partition are in enough racks.
func (s *Set) spans(p *metadata.Partition, members []kafka.BrokerID) bool {
	return s.racks.Load().Met(p.Replicas, p.Adding, members)
}

// others returns ids without this broker.
func (s *Set) others(ids []kafka.BrokerID) []kafka.BrokerID {
	return slices.DeleteFunc(slices.Clone(ids), func(id kafka.BrokerID) bool { return id == s.opts.ID })
}
