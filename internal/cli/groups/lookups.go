package groups

import (
	"iter"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// batch lets a tool go through its groups one by one, without a round trip for each. The first
// lookup fetches all keys that are expected, and later ones find their answers.
type batch[K comparable, V any] struct {
	fetch func(keys ...K) map[K]V
	known map[K]V
}

// get returns a map that has at least the answers for keys.
func (b *batch[K, V]) get(expected iter.Seq[K], keys ...K) map[K]V {
	missing := map[K]bool{}
	note := func(key K) {
		if _, ok := b.known[key]; !ok {
			missing[key] = true
		}
	}
	for _, key := range keys {
		note(key)
	}
	if len(missing) == 0 {
		return b.known
	}
	for key := range expected {
		note(key)
	}
	if b.known == nil {
		b.known = map[K]V{}
	}
	maps.Copy(b.known, b.fetch(slices.Collect(maps.Keys(missing))...))
	return b.known
}

// lookups has what one run of a tool has asked the cluster.
type lookups struct {
	admin *client.Admin
	// groups and partitions are what the run is likely to ask about.
	groups     []string
	partitions map[kafka.TopicPartition]bool

	committed batch[string, client.Answer[client.Committed]]
	topics    batch[string, client.TopicResult]
	offsets   map[int64]*batch[kafka.TopicPartition, client.OffsetResult] // by timestamp
}

func newLookups(a *client.Admin) *lookups {
	l := &lookups{admin: a, partitions: map[kafka.TopicPartition]bool{}, offsets: map[int64]*batch[kafka.TopicPartition, client.OffsetResult]{}}
	l.committed.fetch = func(ids ...string) map[string]client.Answer[client.Committed] {
		return a.OffsetsOfGroups(false, ids...)
	}
	l.topics.fetch = func(names ...string) map[string]client.TopicResult { return a.DescribeTopics(names) }
	return l
}

func (l *lookups) expect(keys iter.Seq[kafka.TopicPartition]) {
	for key := range keys {
		l.partitions[key] = true
	}
}

// current returns a group's offsets. An offset is negative if the group has none yet.
func (l *lookups) current(group string) (client.Committed, error) {
	answer := l.committed.get(slices.Values(l.groups), group)[group]
	return answer.Value, answer.Err
}

// describeTopics returns a map that has at least the named topics.
func (l *lookups) describeTopics(names ...string) map[string]client.TopicResult {
	return l.topics.get(func(yield func(string) bool) {
		for key := range l.partitions {
			if !yield(key.Topic) {
				return
			}
		}
	}, names...)
}

// leader returns a partition's leader, which is negative if it has none. The error is its topic's.
func (l *lookups) leader(key kafka.TopicPartition) (id int32, exists bool, err error) {
	t := l.describeTopics(key.Topic)[key.Topic]
	if int(key.Partition) < len(t.Partitions) && key.Partition >= 0 {
		return t.Partitions[key.Partition].Leader, true, nil
	}
	return -1, false, t.Err
}

// listOffsets returns a map that has at least the offsets of keys.
func (l *lookups) listOffsets(keys []kafka.TopicPartition, timestamp int64) map[kafka.TopicPartition]client.OffsetResult {
	if l.offsets[timestamp] == nil {
		l.offsets[timestamp] = &batch[kafka.TopicPartition, client.OffsetResult]{
			fetch: func(keys ...kafka.TopicPartition) map[kafka.TopicPartition]client.OffsetResult {
				return l.admin.ListOffsets(keys, timestamp)
			},
		}
	}
	return l.offsets[timestamp].get(func(yield func(kafka.TopicPartition) bool) {
		for key := range l.partitions {
			// The request would wait for a partition without a leader, which nobody may need.
			if id, _, _ := l.leader(key); id >= 0 && !yield(key) {
				return
			}
		}
	}, keys...)
}

// expectCommitted expects the partitions in which the groups have offsets.
func (l *lookups) expectCommitted() {
	for _, id := range l.groups {
		committed, _ := l.current(id) // the error is reported when the group has its turn
		l.expect(maps.Keys(committed))
	}
}
