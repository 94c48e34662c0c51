package group

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// Stats describes a group, for metrics.
type Stats struct {
	Name, Kind, State string // as in ListGroups
	Members           int
	Commits           []Commit
}

// Commit is a group's committed offset of a partition.
type Commit struct {
	kafka.TopicPartition
	Offset kafka.Offset
}

// Stats describes the shard's groups. It leaves out negative offsets, with which clients clear a
// commit, and those of open transactions.
func (s *Shard) Stats() (all []Stats) {
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[name]
		stats := Stats{Name: name, Kind: g.kind(), State: g.state()}
		switch g := g.(type) {
		case *classicGroup:
			stats.Members = len(g.members)
		case *consumerGroup:
			stats.Members = len(g.members)
		case *shareGroup:
			stats.Members = len(g.members)
		case *streamsGroup:
			stats.Members = len(g.members)
		}
		for _, t := range s.offsets.groups[name] {
			if s.hides(t.name) {
				continue
			}
			for partition, p := range t.all() {
				if p.has() && p.committed.offset >= 0 {
					stats.Commits = append(stats.Commits, Commit{kafka.TopicPartition{Topic: t.name, Partition: partition}, p.committed.offset})
				}
			}
		}
		all = append(all, stats)
	}
	return all
}

// Event is something that Options.Count counts. As in Kafka, it counts before it is committed.
type Event int

const (
	OffsetCommitted Event = iota
	OffsetDeleted
	OffsetExpired
	ClassicRebalance
	ConsumerRebalance
	ShareRebalance
	StreamsRebalance
	NumEvents
)

func (s *Shard) count(e Event, n int) {
	if s.opts.Count != nil {
		s.opts.Count(e, n)
	}
}

// countRebalance counts a record that sets the epoch of a group, unless the log is being loaded.
func (s *Shard) countRebalance(r *coordinator.Record) {
	if s.image == nil {
		return
	}
	switch r.Value.(type) {
	case *schema.ConsumerGroupMetadataValue:
		s.count(ConsumerRebalance, 1)
	case *schema.ShareGroupMetadataValue:
		s.count(ShareRebalance, 1)
	case *schema.StreamsGroupMetadataValue:
		s.count(StreamsRebalance, 1)
	}
}
