package assignor

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Topic is a subset of the partitions of one topic.
type Topic struct {
	ID         kafka.TopicID
	Partitions []int32 // ascending, never empty
}

// Assignment is an immutable list of the partitions assigned to a member, ordered by topic id.
type Assignment []Topic

// Equal reports whether two assignments contain the same partitions.
func (a Assignment) Equal(b Assignment) bool {
	return slices.EqualFunc(a, b, func(s, t Topic) bool { return s.ID == t.ID && slices.Equal(s.Partitions, t.Partitions) })
}

// Of returns the assigned partitions of one topic or nil.
func (a Assignment) Of(id kafka.TopicID) []int32 {
	if i, ok := slices.BinarySearchFunc(a, id, func(t Topic, id kafka.TopicID) int { return t.ID.Compare(id) }); ok {
		return a[i].Partitions
	}
	return nil
}

// Member is a member of a group.
type Member struct {
	ID         string
	InstanceID string          // "" if the member isn't static
	Topics     []kafka.TopicID // to which it subscribes, ascending; share equal lists
	Before     Assignment      // its previous target assignment
}

// Group is the input of an assignor.
type Group struct {
	Members []Member // ordered by id
	// Partitions maps each topic in Members to its number of partitions.
	Partitions map[kafka.TopicID]int32
	// Same indicates that all members subscribe to the same topics.
	Same bool
}

// Func is an assignor. It returns an assignment for each member, in the order of Group.Members.
type Func func(*Group) []Assignment

// ByName returns the assignor with the given Kafka name, or nil.
func ByName(name string) Func {
	switch name {
	case "uniform":
		return Uniform
	case "range":
		return Range
	}
	return nil
}

// subscription is one list of topics, and the indexes of the members that share its memory.
type subscription struct {
	topics  []kafka.TopicID
	members []int32
}

// subscriptions leaves out the members without topics.
func (g *Group) subscriptions() (all []subscription) {
	type list struct {
		first  *kafka.TopicID
		length int
	}
	positions := map[list]int{} // in all
	for i, m := range g.Members {
		if len(m.Topics) == 0 {
			continue
		}
		key := list{&m.Topics[0], len(m.Topics)}
		at, known := positions[key]
		if !known {
			at, positions[key], all = len(all), len(all), append(all, subscription{topics: m.Topics})
		}
		all[at].members = append(all[at].members, int32(i))
	}
	return all
}

// topics returns all topics to which members subscribe, in ascending order.
func (g *Group) topics() []kafka.TopicID {
	if g.Same && len(g.Members) > 0 {
		return g.Members[0].Topics
	}
	var all []kafka.TopicID
	seen := make(map[kafka.TopicID]bool, len(g.Partitions))
	for _, s := range g.subscriptions() {
		for _, id := range s.topics {
			if !seen[id] {
				seen[id] = true
				all = append(all, id)
			}
		}
	}
	slices.SortFunc(all, kafka.TopicID.Compare)
	return all
}

// nobody is the owner of an unassigned partition.
const nobody = -1

// owners maps each partition to its owner, as an index into Group.Members.
type owners map[kafka.TopicID][]int32

// ownersBefore returns the previous owners of the given topics' partitions. A member loses the
// partitions of topics to which it no longer subscribes. If two members owned the same partition,
// the first one keeps it.
func (g *Group) ownersBefore(topics []kafka.TopicID) owners {
	o := make(owners, len(topics))
	for _, id := range topics {
		list := make([]int32, g.Partitions[id])
		for p := range list {
			list[p] = nobody
		}
		o[id] = list
	}
	for i := range g.Members {
		m := &g.Members[i]
		for _, t := range m.Before {
			list := o[t.ID]
			if list == nil {
				continue
			}
			if _, ok := slices.BinarySearchFunc(m.Topics, t.ID, kafka.TopicID.Compare); !ok {
				continue
			}
			for _, p := range t.Partitions {
				if p >= 0 && int(p) < len(list) && list[p] == nobody {
					list[p] = int32(i)
				}
			}
		}
	}
	return o
}

// assignments converts owners to one assignment per member. Members with an unchanged assignment
// keep the same slice.
func (o owners) assignments(g *Group, topics []kafka.TopicID) []Assignment {
	all := make([]Assignment, len(g.Members))
	for _, id := range topics {
		for p, i := range o[id] {
			if i == nobody {
				continue
			}
			a := all[i]
			if len(a) == 0 || a[len(a)-1].ID != id {
				a = append(a, Topic{ID: id})
			}
			last := &a[len(a)-1]
			last.Partitions = append(last.Partitions, int32(p))
			all[i] = a
		}
	}
	for i, a := range all {
		if a.Equal(g.Members[i].Before) {
			all[i] = g.Members[i].Before
		}
	}
	return all
}
