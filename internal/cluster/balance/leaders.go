package balance

import "slices"

// followRanks makes a replica with the lowest rank the preferred leader of each partition.
func (l *layout) followRanks() (changed bool) {
	for _, p := range l.partitions {
		if p.pinned || !p.on[0].isOpen() {
			continue
		}
		best := p.on[0]
		for _, b := range p.on {
			if b.isOpen() && b.LeaderRank < best.LeaderRank {
				best = b
			}
		}
		if best != p.on[0] {
			p.prefer(best)
			changed = true
		}
	}
	return changed
}

// spreadLeaders reorders replicas. A busy broker may share no partition with an idle one. So it
// looks for a chain of brokers in which each hands one partition to the next.
func (l *layout) spreadLeaders() (changed bool) {
	h := handovers{l, make([][]*partition, len(l.open)*len(l.open))}
	for _, p := range l.partitions {
		h.add(p)
	}
	stuck := make([]bool, len(l.open))
	relieved := func(b *broker, all []*broker) bool {
		stuck[b.index] = stuck[b.index] || !h.relieve(b, all)
		return !stuck[b.index]
	}
	for order := slices.Clone(l.open); ; changed = true {
		slices.SortStableFunc(order, func(a, b *broker) int { return compareLeaders(b, a) })
		if !slices.ContainsFunc(order, func(b *broker) bool { return relieved(b, order) }) {
			return changed
		}
	}
}

// handovers lists, for a pair of brokers, the partitions that the first leads and the second
// follows. Outdated entries remain until find meets them.
type handovers struct {
	*layout
	byPair [][]*partition
}

func (h handovers) pair(from, to *broker) *[]*partition {
	return &h.byPair[from.index*len(h.open)+to.index]
}

func (h handovers) add(p *partition) {
	if p.pinned || !p.on[0].isOpen() {
		return
	}
	for _, b := range p.on[1:] {
		if b.isOpen() && b.LeaderRank == p.on[0].LeaderRank {
			list := h.pair(p.on[0], b)
			*list = append(*list, p)
		}
	}
}

// find returns a partition that can be handed over without harm to the traffic, or nil. It drops
// those that can't: the next call of spreadLeaders tries them again.
func (h handovers) find(from, to *broker) *partition {
	for list := h.pair(from, to); len(*list) > 0; {
		// Take it from anywhere in the list. Otherwise one topic would give up all of its leaders.
		n := len(*list)
		i := int(uint32(n) * 2654435761 >> 8 % uint32(n))
		if p, a := (*list)[i], h.allowance(from, to); p.on[0] == from && a.takesTraffic(p.leaderTraffic(), wholeTraffic(p.Partition)) {
			return p
		}
		(*list)[i] = (*list)[n-1]
		*list = (*list)[:n-1]
	}
	return nil
}

// relieve passes one leadership from busy along the shortest chain to the idlest broker in reach.
// The idlest of all is the last.
func (h handovers) relieve(busy *broker, all []*broker) bool {
	if busy.leaders-all[len(all)-1].leaders < 2 {
		return false
	}
	reached, via := []*broker{busy}, make([]*partition, len(all))
	for i := 0; i < len(reached) && len(reached) < len(all); i++ {
		for _, b := range all {
			if b != busy && via[b.index] == nil {
				via[b.index] = h.find(reached[i], b)
				if via[b.index] != nil {
					reached = append(reached, b)
				}
			}
		}
	}
	b := slices.MinFunc(reached, compareLeaders)
	if busy.leaders-b.leaders < 2 {
		return false
	}
	for b != busy {
		p := via[b.index]
		previous := p.on[0]
		p.prefer(b)
		h.add(p)
		b = previous
	}
	return true
}
