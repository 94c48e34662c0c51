package assignor

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Uniform distributes partitions as evenly as subscriptions allow and moves as few of them as
// possible.
func Uniform(g *Group) []Assignment {
	if len(g.Members) == 0 {
		return nil
	}
	topics := g.topics()
	o := g.ownersBefore(topics)
	if g.Same {
		o.share(g, topics)
	} else {
		newBalancer(g, topics, o).run()
	}
	return o.assignments(g, topics)
}

// partition is one partition of a topic.
type partition struct {
	topic  kafka.TopicID
	number int32
}

// share balances a group in which all members subscribe to the same topics. All members get the
// same number of partitions, except that some may get one more. Members first release the
// partitions exceeding their quota. Then members below their quota get the unassigned partitions.
func (o owners) share(g *Group, topics []kafka.TopicID) {
	var free []partition
	total := 0
	had := make([]int, len(g.Members))
	for _, id := range topics {
		for p, i := range o[id] {
			total++
			if i == nobody {
				free = append(free, partition{id, int32(p)})
			} else {
				had[i]++
			}
		}
	}
	each, extra := total/len(g.Members), total%len(g.Members)

	// quota is the final number of partitions of each member.
	quota := make([]int, len(g.Members))
	for i := range g.Members {
		quota[i] = each
		switch rest := len(g.Members) - i; {
		case extra == 0:
		case had[i] > each, rest <= extra:
			// Either the member already has one more, or all remaining members have to take one
			// more.
			quota[i]++
			extra--
		}
	}
	keep := slices.Clone(quota)
	for _, id := range topics {
		for p, i := range o[id] {
			switch {
			case i == nobody:
			case keep[i] > 0:
				keep[i]--
			default:
				o[id][p] = nobody
				free = append(free, partition{id, int32(p)})
			}
		}
	}
	for i, capacity := range keep {
		for ; capacity > 0; capacity-- {
			o[free[0].topic][free[0].number] = int32(i)
			free = free[1:]
		}
	}
}

// maxRounds limits how often balance iterates over all topics. The value is Kafka's.
const maxRounds = 16

// balancer balances a group with members that subscribe to different topics.
type balancer struct {
	owners      owners
	topics      []kafka.TopicID           // in the order in which they are balanced
	subscribers map[kafka.TopicID][]int32 // in any order
	load        []int                     // number of partitions per member
}

func newBalancer(g *Group, topics []kafka.TopicID, o owners) *balancer {
	b := &balancer{owners: o, topics: slices.Clone(topics), subscribers: make(map[kafka.TopicID][]int32, len(topics)), load: make([]int, len(g.Members))}
	for _, s := range g.subscriptions() {
		for _, id := range s.topics {
			b.subscribers[id] = append(b.subscribers[id], s.members...)
		}
	}
	for _, id := range topics {
		for _, i := range o[id] {
			if i != nobody {
				b.load[i]++
			}
		}
	}
	// Process topics with many partitions and few subscribers first because they offer the least
	// choice.
	slices.SortStableFunc(b.topics, func(s, t kafka.TopicID) int {
		ns, nt := len(b.subscribers[s]), len(b.subscribers[t])
		return cmp.Or(
			cmp.Compare(float64(len(o[t]))/float64(nt), float64(len(o[s]))/float64(ns)),
			cmp.Compare(ns, nt))
	})
	return b
}

func (b *balancer) run() {
	for _, id := range b.topics {
		b.assign(id)
	}
	// A move for one topic can enable another one, so continue until no topic has changed since its
	// own last turn.
	unchanged := 0
	for range maxRounds {
		for _, id := range b.topics {
			if unchanged == len(b.topics) {
				return
			}
			if b.balance(id) {
				unchanged = 0
			}
			unchanged++
		}
	}
}

// assign gives unassigned partitions to the subscribers with the fewest partitions.
func (b *balancer) assign(id kafka.TopicID) {
	var takers loads
	for p, i := range b.owners[id] {
		if i != nobody {
			continue
		}
		if takers == nil {
			takers = b.takers(id)
		}
		b.owners[id][p] = takers[0].member
		b.load[takers[0].member]++
		takers.add(1)
	}
}

// balance moves partitions of one topic from the subscribers with the most partitions to those with
// the fewest. It reports whether it moved any.
func (b *balancer) balance(id kafka.TopicID) bool {
	least, most := b.load[b.subscribers[id][0]], 0
	for _, i := range b.subscribers[id] {
		least = min(least, b.load[i])
	}
	for _, i := range b.owners[id] {
		most = max(most, b.load[i])
	}
	if most-least <= 1 {
		return false
	}
	owned := make(map[int32][]int32)
	var givers loads // in the reverse order of takers
	for p, i := range b.owners[id] {
		if owned[i] == nil {
			x := b.loadOf(i)
			givers = append(givers, load{load: -x.load, order: -x.order, member: i})
		}
		owned[i] = append(owned[i], int32(p))
	}
	heap.Init(&givers)

	// Each heap has its own copy of the loads. This is correct because a member that has received a
	// partition never becomes loaded enough to give one away, and vice versa.
	takers := b.takers(id)
	moved := false
	for len(givers) > 0 {
		from, to := givers[0], takers[0]
		has := owned[from.member]
		if len(has) == 0 {
			heap.Pop(&givers)
			continue
		}
		if -from.load-to.load <= 1 {
			break
		}
		b.owners[id][has[len(has)-1]] = to.member
		owned[from.member] = has[:len(has)-1]
		b.load[from.member]--
		b.load[to.member]++
		givers.add(1)
		takers.add(1)
		moved = true
	}
	return moved
}

// loads is a heap of members, ordered by ascending load.
type loads []load

type load struct {
	load   int
	order  int64 // breaks ties between members with the same load
	member int32
}

// loadOf returns a member's entry for a heap. Its present load also breaks ties later.
func (b *balancer) loadOf(member int32) load {
	return load{load: b.load[member], order: int64(b.load[member])<<32 | int64(member), member: member}
}

// takers returns a topic's subscribers, starting with the least loaded one.
func (b *balancer) takers(id kafka.TopicID) loads {
	h := make(loads, len(b.subscribers[id]))
	for n, i := range b.subscribers[id] {
		h[n] = b.loadOf(i)
	}
	heap.Init(&h)
	return h
}

// add changes the load of the first member and restores the heap.
func (h *loads) add(n int) {
	(*h)[0].load += n
	heap.Fix(h, 0)
}

func (h loads) Len() int { return len(h) }

func (h loads) Less(i, j int) bool {
	return h[i].load < h[j].load || (h[i].load == h[j].load && h[i].order < h[j].order)
}

func (h loads) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push is only needed for heap.Interface and is never called.
func (h *loads) Push(x any) { *h = append(*h, x.(load)) }

// Pop removes the last element. It implements heap.Interface.
func (h *loads) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}
