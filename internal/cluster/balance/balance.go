package balance

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Broker is a broker that may hold replicas. It is open unless it is dead or cordoned.
type Broker struct {
	ID   kafka.BrokerID
	Rack string // brokers without a rack count as one rack
	Free int64  // how many more bytes it can store
	// LeaderRank stands for highwater.leader.racks. Even and Leaders choose a partition's leader
	// among its replicas with the lowest rank.
	LeaderRank int
}

// Partition is a partition and its replicas.
type Partition struct {
	ID       kafka.TopicPartition
	Replicas []kafka.BrokerID // the preferred leader first
	Size     int64            // of one replica, in bytes
	// Skipped is the part of Size that a new replica leaves in remote storage. It grows to Size
	// later, so even disks are still planned by that.
	Skipped int64
}

// Copied returns the bytes that a new replica copies.
func (p *Partition) Copied() int64 { return p.Size - p.Skipped }

// Move gives a partition new replicas, or the same ones in a new order.
type Move struct {
	Partition kafka.TopicPartition
	Replicas  []kafka.BrokerID
}

// Drain replaces every replica on the leaving brokers, and moves no other. A new replica goes to a
// broker with free space for it, then to the rack with the fewest replicas of the partition, then
// to the broker with the fewest replicas. stuck lists the partitions for which too few brokers
// remain.
//
// closed lists the dead and cordoned brokers. They get no replicas, but those that they keep count
// for their racks.
func Drain(open, closed []Broker, partitions []Partition, leaving []kafka.BrokerID) (moves []Move, stuck []kafka.TopicPartition) {
	stays := func(b Broker) bool { return !slices.Contains(leaving, b.ID) }
	l := newLayout(filter(open, stays), partitions, filter(closed, stays)...)
	// Large partitions go first, so that the small ones can fill the gaps.
	bySize := slices.Clone(l.partitions)
	slices.SortStableFunc(bySize, func(p, q *partition) int { return cmp.Compare(q.Size, p.Size) })
	for _, p := range bySize {
		leave := filter(p.on, func(b *broker) bool { return slices.Contains(leaving, b.ID) })
		if len(leave) == 0 {
			continue
		}
		p.stuck = len(filter(l.open, p.lacks)) < len(leave)
		if p.stuck {
			continue
		}
		led := leave[0] == p.on[0]
		for _, from := range leave {
			p.move(from, slices.MinFunc(filter(l.open, p.lacks), p.compareTargets))
		}
		if led {
			candidates := filter(p.on, func(b *broker) bool { return b.open })
			if b := slices.MinFunc(candidates, compareLeaders); b.leaders < p.on[0].leaders {
				p.prefer(b)
			}
		}
	}
	for _, p := range l.partitions {
		if p.stuck {
			stuck = append(stuck, p.ID)
		}
	}
	return l.moves(), stuck
}

// layout is the cluster as it will be after the moves planned so far.
type layout struct {
	open       []*broker // ordered by ID
	partitions []*partition
}

type broker struct {
	Broker
	open     bool
	stays    bool // its replicas count for its rack
	replicas []*partition
	topics   map[string]int // the number of replicas of each topic
	leaders  int
	bytes    int64
}

type partition struct {
	Partition           // before the plan
	on        []*broker // after the plan
	slots     []int     // on[i].replicas[slots[i]] is this partition
	// pinned is true if a replica is on a broker that isn't open. Even leaves such a partition
	// alone: the controller rejects every assignment that names a cordoned broker.
	pinned bool
	stuck  bool
}

func newLayout(open []Broker, partitions []Partition, closed ...Broker) *layout {
	l, byID := &layout{}, map[kafka.BrokerID]*broker{}
	for _, b := range closed {
		byID[b.ID] = &broker{Broker: b, stays: true, topics: map[string]int{}}
	}
	for _, b := range open {
		byID[b.ID] = &broker{Broker: b, open: true, stays: true, topics: map[string]int{}}
		l.open = append(l.open, byID[b.ID])
	}
	slices.SortFunc(l.open, func(a, b *broker) int { return cmp.Compare(a.ID, b.ID) })
	for _, given := range partitions {
		n := len(given.Replicas)
		p := &partition{Partition: given, on: make([]*broker, n), slots: make([]int, n), pinned: n == 0}
		for i, id := range p.Replicas {
			if byID[id] == nil {
				byID[id] = &broker{Broker: Broker{ID: id}, topics: map[string]int{}}
			}
			p.place(i, byID[id])
			p.pinned = p.pinned || !byID[id].open
		}
		l.partitions = append(l.partitions, p)
	}
	return l
}

func (l *layout) moves() (out []Move) {
	for _, p := range l.partitions {
		ids := make([]kafka.BrokerID, len(p.on))
		for i, b := range p.on {
			ids[i] = b.ID
		}
		if !slices.Equal(ids, p.Replicas) {
			out = append(out, Move{p.ID, ids})
		}
	}
	return out
}

// place puts replica i on b.
func (p *partition) place(i int, b *broker) {
	p.on[i], p.slots[i] = b, len(b.replicas)
	b.replicas = append(b.replicas, p)
	b.topics[p.ID.Topic]++
	b.bytes += p.Size
	if i == 0 {
		b.leaders++
	}
}

func (p *partition) move(from, to *broker) {
	i, end := slices.Index(p.on, from), len(from.replicas)-1
	last := from.replicas[end]
	from.replicas[p.slots[i]], last.slots[slices.Index(last.on, from)] = last, p.slots[i]
	from.replicas = from.replicas[:end]
	from.topics[p.ID.Topic]--
	from.bytes -= p.Size
	if i == 0 {
		from.leaders--
	}
	from.Free += p.Copied()
	to.Free -= p.Copied()
	p.place(i, to)
}

// prefer makes b the preferred leader.
func (p *partition) prefer(b *broker) {
	i := slices.Index(p.on, b)
	p.on[0].leaders--
	b.leaders++
	p.on[0], p.on[i] = p.on[i], p.on[0]
	p.slots[0], p.slots[i] = p.slots[i], p.slots[0]
}

func (p *partition) lacks(b *broker) bool { return !slices.Contains(p.on, b) }

// inRack counts the replicas that remain in b's rack.
func (p *partition) inRack(b *broker) (n int) {
	for _, o := range p.on {
		n += count(o.stays && o.Rack == b.Rack)
	}
	return n
}

// compareTargets orders brokers by how well they suit a new replica, the best one first. A broker
// without a rack may stand beside any other, so a known rack wins a tie.
func (p *partition) compareTargets(a, b *broker) int {
	return cmp.Or(count(a.Free < p.Copied())-count(b.Free < p.Copied()), p.inRack(a)-p.inRack(b),
		count(a.Rack == "")-count(b.Rack == ""), len(a.replicas)-len(b.replicas),
		a.topics[p.ID.Topic]-b.topics[p.ID.Topic], compareBytes(a, b))
}

func compareReplicas(a, b *broker) int { return len(a.replicas) - len(b.replicas) }
func compareLeaders(a, b *broker) int  { return a.leaders - b.leaders }
func compareBytes(a, b *broker) int    { return cmp.Compare(a.bytes, b.bytes) }

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

func filter[T any](list []T, keep func(T) bool) (out []T) {
	for _, x := range list {
		if keep(x) {
			out = append(out, x)
		}
	}
	return out
}
