package backup

import (
	"maps"

	"github.com/highwater/highwater/internal/kafka"
)

// LastCopies finds the older points that have what one point lacks. It gets them from the newest
// to the oldest. For each partition that the point lacks:
//
//  1. The last point that has it whole is needed, and ends the search.
//  2. A point in which it is behind is needed if its copy goes further than all later ones. A full
//     copy has nothing of a partition that was offline.
//  3. A point from before its topic was created ends the search. An earlier topic of that name is
//     one that the cluster has deleted.
type LastCopies struct {
	topics     map[string]bool // no point so far has them
	partitions map[kafka.TopicPartition]lackedCopy
}

type lackedCopy struct {
	id  kafka.TopicID
	end kafka.Offset // the highest in the points so far
}

// NewLastCopies begins the search for what a point lacks, except for the topics that are given up.
func NewLastCopies(p *Point, givenUp func(topic string) bool) *LastCopies {
	v := Judge(&p.Summary)
	c := &LastCopies{v.missing, map[kafka.TopicPartition]lackedCopy{}}
	for _, log := range p.Logs {
		if v.Lacks(log.Name()) && !givenUp(log.Topic) {
			c.partitions[log.Name()] = lackedCopy{log.TopicID, log.End}
		}
	}
	maps.DeleteFunc(c.topics, func(name string, _ bool) bool { return givenUp(name) })
	return c
}

// Done reports whether no older point is needed.
func (c *LastCopies) Done() bool { return len(c.topics)+len(c.partitions) == 0 }

// PassesOver reports whether Take would change nothing. That saves reading the point's logs.
func (c *LastCopies) PassesOver(s *Summary) bool {
	v := Judge(s)
	for name := range c.topics { // in any order
		if !v.LacksTopic(name) {
			return false
		}
	}
	return len(c.partitions) == 0
}

// Take returns the partitions for which the next older point is needed.
func (c *LastCopies) Take(p *Point) (needed []kafka.TopicPartition) {
	v, open := Judge(&p.Summary), map[kafka.TopicPartition]lackedCopy{}
	for _, log := range p.Logs {
		name := log.Name()
		later, wanted := c.partitions[name]
		if c.topics[log.Topic] {
			later, wanted = lackedCopy{id: log.TopicID}, true
		}
		if !wanted || later.id != log.TopicID {
			continue
		}
		whole, goesFurther := !v.Lacks(name), log.End > max(later.end, log.Start)
		if whole || goesFurther {
			needed, later.end = append(needed, name), log.End
		}
		if !whole {
			open[name] = later
		}
	}
	for name, later := range c.partitions { // in any order
		if v.LacksTopic(name.Topic) {
			open[name] = later
		}
	}
	c.partitions = open
	maps.DeleteFunc(c.topics, func(name string, _ bool) bool { return !v.LacksTopic(name) })
	return needed
}
