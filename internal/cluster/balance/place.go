package balance

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Drain replaces every replica on the leaving brokers, and moves no other. stuck lists the
// partitions for which too few brokers remain. A replica that fits nowhere still gets a place, so
// that package safety can say what is missing.
func (c *Cluster) Drain(leaving ...kafka.BrokerID) (moves []Move, stuck []kafka.TopicPartition) {
	l, isStuck := newLayout(c, leaving...), map[*partition]bool{}
	leaves := func(b *broker) bool { return slices.Contains(leaving, b.ID) }
	affected := filter(l.partitions, func(p *partition) bool { return slices.ContainsFunc(p.on, leaves) })
	for _, p := range largestFirst(affected) {
		leave := filter(p.on, leaves)
		if len(filter(l.open, p.lacks)) < len(leave) {
			isStuck[p] = true
			continue
		}
		led := leave[0] == p.on[0]
		for _, from := range leave {
			p.move(from, l.bestTarget(p))
		}
		if led {
			p.prefer(slices.MinFunc(filter(p.on, (*broker).isOpen), func(a, b *broker) int { return l.compareNewLeaders(p, a, b) }))
		}
	}
	for _, p := range filter(affected, func(p *partition) bool { return isStuck[p] }) {
		stuck = append(stuck, p.ID)
	}
	return l.moves(), stuck
}

// Resize gives each partition the wanted number of replicas, as far as there are open brokers, and
// spreads the leaders of those that change. Like Drain, it places a replica that fits nowhere.
func (c *Cluster) Resize(wanted func(Partition) int) []Move {
	l := newLayout(c)
	for _, p := range largestFirst(l.partitions) {
		n := max(wanted(*p.Partition), 1)
		for len(p.on) < n && slices.ContainsFunc(l.open, p.lacks) {
			p.add(l.bestTarget(p))
			p.refresh()
		}
		for len(p.on) > n {
			b := slices.MaxFunc(p.on, p.compareSurplus)
			if b == p.on[0] {
				p.prefer(p.on[1])
			}
			p.remove(b)
		}
		p.pinned = len(p.on) == len(p.Replicas) || slices.ContainsFunc(p.on, func(b *broker) bool { return b.State == Closed })
	}
	l.followRanks()
	l.spreadLeaders()
	return l.moves()
}

// largestFirst returns an order in which the small partitions can fill the gaps.
func largestFirst(partitions []*partition) []*partition {
	return slices.SortedStableFunc(slices.Values(partitions), func(p, q *partition) int { return cmp.Compare(q.Size, p.Size) })
}

func (l *layout) bestTarget(p *partition) *broker {
	return slices.MinFunc(filter(l.open, p.lacks), func(a, b *broker) int { return l.compareTargets(p, a, b) })
}

// compareTargets orders brokers by how well they suit a new replica, the best one first. A broker
// without a rack may stand beside any other, so a known rack wins a tie.
func (l *layout) compareTargets(p *partition, a, b *broker) int {
	order := cmp.Or(
		count(l.fitsNow(p, b))-count(l.fitsNow(p, a)),
		p.inRack(a)-p.inRack(b), count(a.Rack == "")-count(b.Rack == ""),
		count(l.fits(p, b))-count(l.fits(p, a)),
		cmp.Compare(l.excess(&l.bytes, &a.bytes, p.bytes), l.excess(&l.bytes, &b.bytes, p.bytes)),
		cmp.Compare(l.excess(&l.traffic, &a.traffic, p.in), l.excess(&l.traffic, &b.traffic, p.in)),
		compareReplicas(a, b))
	if order != 0 { // spares the lookups
		return order
	}
	return cmp.Or(int(a.topics[p.topic]-b.topics[p.topic]), compareBytes(a, b))
}

// excess returns how far an addition takes a broker beyond its room.
func (l *layout) excess(m *measure, g *gauge, amount int64) float64 {
	if amount == 0 {
		return 0
	}
	return max(g.with(amount)-l.tolerance.room-m.slack, 0)
}

// compareNewLeaders orders the replicas by how well they suit as the leader, the best one first.
func (l *layout) compareNewLeaders(p *partition, a, b *broker) int {
	p.countLeader(-1)
	defer p.countLeader(1)
	return cmp.Or(a.LeaderRank-b.LeaderRank,
		cmp.Compare(l.excess(&l.traffic, &a.traffic, p.lead), l.excess(&l.traffic, &b.traffic, p.lead)), compareLeaders(a, b))
}

// compareSurplus orders the replicas by how little a partition needs them, that one last.
func (p *partition) compareSurplus(a, b *broker) int {
	tooFull := func(b *broker) int { return count(b.gained > b.Disk.roomBelow(Ceiling)) }
	return cmp.Or(count(!a.stays)-count(!b.stays), count(b.State == Excluded)-count(a.State == Excluded),
		p.inRack(a)-p.inRack(b), count(a.State == Closed)-count(b.State == Closed), a.LeaderRank-b.LeaderRank,
		tooFull(a)-tooFull(b), count(b == p.on[0])-count(a == p.on[0]), compareReplicas(a, b))
}
