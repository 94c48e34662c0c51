package group

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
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
