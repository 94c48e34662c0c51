package safeguard

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// LeaderRacks is highwater.leader.racks as a rank for each broker in these racks. Ranks are
// negative, and a lower one is better. It is nil if the setting is off.
type LeaderRacks map[kafka.BrokerID]int

// NewLeaderRacks ranks brokers by the position of their rack in wanted.
func NewLeaderRacks(wanted []string, racks map[kafka.BrokerID]string) LeaderRacks {
	if len(wanted) == 0 {
		return nil
	}
	ranks := LeaderRacks{}
	for id, rack := range racks { // any order
		if i := slices.Index(wanted, rack); i >= 0 && rack != "" {
			ranks[id] = i - len(wanted)
		}
	}
	return ranks
}

// LeaderRacksOf returns the ranks in an image.
func LeaderRacksOf(image *metadata.Image) LeaderRacks {
	return NewLeaderRacks(value(image, LeaderRacksKey).List, Racks(image))
}

// Order returns replicas in the order in which they should lead. The result must not be modified.
func (l LeaderRacks) Order(replicas []kafka.BrokerID) []kafka.BrokerID {
	if l == nil {
		return replicas
	}
	return slices.SortedStableFunc(slices.Values(replicas), func(a, b kafka.BrokerID) int { return l[a] - l[b] })
}

// Preferred returns the best in-sync replica in one of the racks. Without one, that is the first
// replica, as in Kafka.
func (l LeaderRacks) Preferred(replicas, isr []kafka.BrokerID) kafka.BrokerID {
	best, rank := kafka.NoBroker, 0
	if len(replicas) > 0 {
		best = replicas[0]
	}
	for _, id := range replicas {
		if l[id] < rank && slices.Contains(isr, id) {
			best, rank = id, l[id]
		}
	}
	return best
}
