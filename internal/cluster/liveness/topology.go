package liveness

import (
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Broker is what a Machine needs to know about a registered broker.
type Broker struct {
	ID          kafka.BrokerID
	Incarnation kafka.UUID
	Epoch       kafka.BrokerEpoch
	Fenced      bool
	Silence     time.Duration // 0 if it has none
	// Leaders are the leaders of its partitions in ascending order, including itself if it is one.
	Leaders []kafka.BrokerID
}

func (b *Broker) follows(leader kafka.BrokerID) bool {
	_, ok := slices.BinarySearch(b.Leaders, leader)
	return ok
}

// witnessedBy reports whether w is a neighbor that sends reports.
func (b *Broker) witnessedBy(w *Broker) bool {
	return w.ID != b.ID && !b.Fenced && !w.Fenced && w.Silence > 0 && (w.follows(b.ID) || b.follows(w.ID))
}

// Topology tracks which brokers follow which. An image costs it time only for the partitions that
// have changed. The zero value belongs to the empty image.
type Topology struct {
	// partitions has the number of partitions by replica and leader. It contains no zeros.
	partitions map[kafka.BrokerID]map[kafka.BrokerID]int
	// leaders has the immutable Broker.Leaders of some replicas. A change deletes an entry.
	leaders map[kafka.BrokerID][]kafka.BrokerID
}

// Apply goes from one image to the next. If the brokers may have changed, it returns all of them.
func (t *Topology) Apply(old, image *metadata.Image, changes *metadata.Changes) (brokers []Broker, changed bool) {
	if t.partitions == nil {
		t.partitions, t.leaders = map[kafka.BrokerID]map[kafka.BrokerID]int{}, map[kafka.BrokerID][]kafka.BrokerID{}
	}
	for range changes.Brokers() {
		changed = true
	}
	for c := range changes.Topics() {
		if !movesAny(c) {
			continue
		}
		// Adding comes first, so that a pair that remains doesn't look new.
		changed = t.count(image.TopicByID(c.ID), c, 1) || changed
		changed = t.count(old.TopicByID(c.ID), c, -1) || changed
	}
	if !changed {
		return nil, false
	}
	for b := range image.Brokers() {
		if t.leaders[b.ID] == nil && len(t.partitions[b.ID]) > 0 {
			t.leaders[b.ID] = slices.Sorted(maps.Keys(t.partitions[b.ID]))
		}
		brokers = append(brokers, Broker{b.ID, b.Incarnation, b.Epoch, b.Fenced, silenceOf(b), t.leaders[b.ID]})
	}
	return brokers, true
}

// movesAny reports whether more than the ISRs of a topic may have changed.
func movesAny(c *metadata.TopicChange) bool {
	for range c.Moved() {
		return true
	}
	return c.Created || c.Deleted
}

// count adds n for the changed partitions of a topic, which may be nil. It reports whether a pair
// of brokers has appeared or disappeared.
func (t *Topology) count(topic *metadata.Topic, c *metadata.TopicChange, n int) (changed bool) {
	if topic == nil {
		return false
	}
	if c.Created || c.Deleted {
		for _, p := range topic.Partitions() {
			changed = t.countPartition(&p, n) || changed
		}
		return changed
	}
	for id := range c.Moved() {
		if p, ok := topic.Partition(id); ok {
			changed = t.countPartition(&p, n) || changed
		}
	}
	return changed
}

func (t *Topology) countPartition(p *metadata.Partition, n int) (changed bool) {
	if p.Leader == kafka.NoBroker {
		return false
	}
	for _, id := range p.Replicas {
		leaders := t.partitions[id]
		if leaders == nil {
			leaders = make(map[kafka.BrokerID]int)
			t.partitions[id] = leaders
		}
		before := leaders[p.Leader]
		leaders[p.Leader] = before + n
		if before+n == 0 {
			delete(leaders, p.Leader)
		}
		if before == 0 || before+n == 0 {
			delete(t.leaders, id)
			changed = true
		}
	}
	return changed
}
