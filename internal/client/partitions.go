package client

import (
	"cmp"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
)

// ByTopic calls each with the partitions of each topic. Topics and partitions are in ascending
// order.
func ByTopic(keys []kafka.TopicPartition, each func(topic string, partitions []int32)) {
	keys = slices.Clone(keys)
	SortPartitions(keys)
	for len(keys) > 0 {
		n := 1
		for n < len(keys) && keys[n].Topic == keys[0].Topic {
			n++
		}
		ids := make([]int32, n)
		for i := range ids {
			ids[i] = keys[i].Partition
		}
		each(keys[0].Topic, ids)
		keys = keys[n:]
	}
}

// SortPartitions sorts by topic, and then by partition.
func SortPartitions(keys []kafka.TopicPartition) {
	slices.SortFunc(keys, func(a, b kafka.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// SortedPartitions returns the keys of m, sorted by topic and partition.
func SortedPartitions[T any](m map[kafka.TopicPartition]T) []kafka.TopicPartition {
	keys := slices.Collect(maps.Keys(m))
	SortPartitions(keys)
	return keys
}

// JavaOrder returns keys in the order of a HashMap with TopicPartition keys.
func JavaOrder(keys []kafka.TopicPartition) []kafka.TopicPartition {
	return java.HashOrder(keys, 0, func(k kafka.TopicPartition) int32 { return 31*(31+k.Partition) + java.Hash(k.Topic) })
}

// DebuggingReplica is the replica id with which a client may ask a follower about its log.
const DebuggingReplica = -2
