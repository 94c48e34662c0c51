package assignor

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Simple is the assignor of share groups (KIP-932). If there are more members than partitions,
// several members share each partition. It only assigns the partitions in ready, whose lists must
// be ascending, and ignores Group.Partitions.
//
// If all members subscribe to the same topics, it balances all partitions together. Otherwise it
// balances each topic among its subscribers.
func Simple(g *Group, ready map[kafka.TopicID][]int32) []Assignment {
	all := make([]Assignment, len(g.Members))
	topics := g.topics()
	together := 1
	if g.Same {
		together = max(len(topics), 1)
	}
	for ids := range slices.Chunk(topics, together) {
		var subscribers []int
		for i := range g.Members {
			if _, ok := slices.BinarySearchFunc(g.Members[i].Topics, ids[0], kafka.TopicID.Compare); ok {
				subscribers = append(subscribers, i)
			}
		}
		var partitions []topicPartition
		for _, id := range ids {
			for _, p := range ready[id] {
				partitions = append(partitions, topicPartition{id, p})
			}
		}
		if len(partitions) == 0 {
			continue
		}
		before := make([][]int, len(subscribers))
		for n, i := range subscribers {
			before[n] = positions(g.Members[i].Before, ids, partitions)
		}
		for n, got := range shareOut(len(partitions), before) {
			a := &all[subscribers[n]]
			for _, at := range got {
				*a = a.with(partitions[at])
			}
		}
	}
	return all
}

type topicPartition struct {
	topic     kafka.TopicID
	partition int32
}

func (p topicPartition) compare(q topicPartition) int {
	return cmp.Or(p.topic.Compare(q.topic), cmp.Compare(p.partition, q.partition))
}

// with appends a partition that follows all others, to an assignment under construction.
func (a Assignment) with(p topicPartition) Assignment {
	if len(a) == 0 || a[len(a)-1].ID != p.topic {
		a = append(a, Topic{ID: p.topic})
	}
	last := &a[len(a)-1]
	last.Partitions = append(last.Partitions, p.partition)
	return a
}

// positions returns the indexes in a sorted list of the partitions that a has of some topics.
func positions(a Assignment, topics []kafka.TopicID, in []topicPartition) (out []int) {
	for _, id := range topics {
		for _, p := range a.Of(id) {
			if at, ok := slices.BinarySearchFunc(in, topicPartition{id, p}, topicPartition.compare); ok {
				out = append(out, at)
			}
		}
	}
	return out
}

// shareOut distributes the partitions 0 to n-1. before contains each member's previous partitions.
// Each partition has the same number of places, just enough for every member to get one.
func shareOut(n int, before [][]int) [][]int {
	members := len(before)
	places := (members + n - 1) / n
	// Each member gets a quota of places, and extra members get one more.
	quota, extra := places*n/members, places*n%members
	got, taken := make([][]int, members), make([]int, n)
	take := func(m, p int) bool {
		if taken[p] == places || (places > 1 && slices.Contains(got[m], p)) {
			return false
		}
		got[m] = append(got[m], p)
		taken[p]++
		return true
	}
	for m := range members {
		for _, p := range before[m] {
			if len(got[m]) < quota {
				take(m, p)
			}
		}
	}
	for m := range members {
		for _, p := range before[m] {
			if len(got[m]) == quota && extra > 0 && take(m, p) {
				extra--
			}
		}
	}
	// Deal the free places in turns, so that each topic is spread over the members.
	free := 0 // the partitions below it are full
	for limit := 1; limit <= quota+1; limit++ {
		for m := range members {
			for free < n && taken[free] == places {
				free++
			}
			for p := free; p < n && len(got[m]) < limit; p++ {
				take(m, p)
			}
		}
	}
	for m := range got {
		slices.Sort(got[m])
	}
	return got
}
