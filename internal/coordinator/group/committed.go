package group

import (
	"slices"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
)

// committed lets reads answer without waiting for the high watermark. They see the groups and the
// offsets that committed records have left. See also committed_groups.go.
//
// What the shard has loaded counts as committed, because the previous coordinator may have
// acknowledged it. Only a request for stable offsets waits until that is certain.
type committed struct {
	groups  coordinator.Uncommitted[string, earlierGroup]
	members coordinator.Uncommitted[memberKey, any]
	offsets coordinator.Uncommitted[groupPartition, offset]
	// loadedEnd is the end of the log when the shard was loaded, once known is set.
	loadedEnd, highWatermark kafka.Offset
	known                    bool
}

// Appended implements coordinator.Shard.
func (s *Shard) Appended(end kafka.Offset) {
	c := &s.committed
	if !c.known {
		c.loadedEnd, c.known = end, true
	}
	c.groups.Appended(end)
	c.members.Appended(end)
	c.offsets.Appended(end)
}

// Committed implements coordinator.Shard.
func (s *Shard) Committed(highWatermark kafka.Offset) {
	c := &s.committed
	c.highWatermark = highWatermark
	c.groups.Committed(highWatermark)
	c.members.Committed(highWatermark)
	c.offsets.Committed(highWatermark)
}

// replaceOffset must be called before a partition's committed offset changes.
func (s *Shard) replaceOffset(k groupPartition, p *partitionOffsets) {
	if s.image != nil {
		s.committed.offsets.Replace(k, p.committed)
	}
}

// committedOffsets returns the offsets of a group that a read sees. changed is false if these are
// its current ones. Otherwise, they are a copy.
func (s *Shard) committedOffsets(group string) (topics groupOffsets, changed bool) {
	topics = s.offsets.groups[group]
	for k, old := range s.committed.offsets.All() {
		if k.group != group {
			continue
		}
		if !changed {
			topics, changed = topics.clone(), true
		}
		i, ok := topics.find(k.topic)
		if !ok {
			topics = slices.Insert(topics, i, topicOffsets{name: k.topic})
		}
		topics[i].put(k.partition).committed = old
	}
	return topics, changed
}
