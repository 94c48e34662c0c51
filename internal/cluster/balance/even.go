package balance

import (
	"cmp"
	"slices"
)

// These values are guesses.
const (
	// Two brokers store about the same if they differ by at most minGap bytes, or by at most one
	// part in tolerance. Without that, every run would find something to move, because logs grow.
	minGap    = 64 << 20
	tolerance = 10
	// choices is the number of replicas among which shift chooses. It keeps large clusters fast.
	choices = 128
)

// Even spreads partitions over the brokers that accept replicas. An earlier goal wins over a later
// one:
//
//  1. The replicas of each partition are spread over the racks as evenly as possible.
//  2. No replica could move to a broker that has at least two replicas fewer.
//  3. No exchange of two replicas would bring the bytes of two brokers noticeably closer.
//  4. The numbers of preferred leaders are as even as the replicas allow.
//
// Each change improves one goal and harms no earlier one, so the search ends.
func Even(open []Broker, partitions []Partition) []Move {
	l := newLayout(open, partitions)
	for l.spreadRacks() || l.level(compareReplicas, shift) || l.level(compareBytes, exchange) {
	}
	l.spreadLeaders()
	return l.moves()
}

// Leaders evens out the preferred leaders only. Its moves copy no data.
func Leaders(open []Broker, partitions []Partition) []Move {
	l := newLayout(open, partitions)
	l.spreadLeaders()
	return l.moves()
}

func (l *layout) spreadRacks() (changed bool) {
	for _, p := range l.partitions {
		for !p.pinned {
			from := slices.MaxFunc(p.on, func(a, b *broker) int { return cmp.Or(p.inRack(a)-p.inRack(b), compareReplicas(a, b)) })
			crowd := p.inRack(from)
			better := filter(l.open, func(b *broker) bool { return p.inRack(b)+1 < crowd && p.mayMove(from, b) })
			if len(better) == 0 {
				break
			}
			p.move(from, slices.MinFunc(better, p.compareTargets))
			changed = true
		}
	}
	return changed
}

// mayMove reports whether a replica can move without being spread worse over the racks.
func (p *partition) mayMove(from, to *broker) bool {
	return !p.pinned && p.lacks(to) && p.Copied() <= to.Free && (from.Rack == to.Rack || p.inRack(to) < p.inRack(from))
}

// level calls improve for pairs of brokers, the fullest and the emptiest first, until it has failed
// for every pair.
func (l *layout) level(compare func(a, b *broker) int, improve func(from, to *broker) bool) (changed bool) {
	order, failed := slices.Clone(l.open), map[[2]*broker]bool{}
	step := func() bool {
		slices.SortStableFunc(order, compare)
		for i, from := range slices.Backward(order) {
			for _, to := range order[:i] {
				pair := [2]*broker{from, to}
				if !failed[pair] && improve(from, to) {
					return true
				}
				failed[pair] = true
			}
		}
		return false
	}
	for step() {
		changed = true
	}
	return changed
}

// shift moves one replica if that brings the brokers' numbers of replicas closer. It prefers a
// replica that has to be copied anyway, then a topic that is uneven between the two, then the size
// that evens out their bytes.
func shift(from, to *broker) bool {
	n := len(from.replicas)
	gap := n - len(to.replicas)
	if gap < 2 {
		return false
	}
	// A large prime as the stride visits every replica once, and samples all topics early.
	const stride = 15485863
	var candidates []*partition
	for i := 0; i < n && len(candidates) < choices; i++ {
		if p := from.replicas[int64(i)*stride%int64(n)]; p.mayMove(from, to) {
			candidates = append(candidates, p)
		}
	}
	if len(candidates) == 0 {
		return false
	}
	ideal := (from.bytes - to.bytes) / int64(gap)
	var best *partition
	var lowest [3]int64
	for _, p := range candidates {
		cost := [3]int64{
			int64(count(slices.Contains(p.Replicas, from.ID)) - count(slices.Contains(p.Replicas, to.ID))),
			int64(to.topics[p.ID.Topic] - from.topics[p.ID.Topic]),
			max(p.Size-ideal, ideal-p.Size),
		}
		if best == nil || slices.Compare(cost[:], lowest[:]) < 0 {
			best, lowest = p, cost
		}
	}
	best.move(from, to)
	return true
}

// exchange swaps a large replica of from for a small one of to, if that is worth the copying.
func exchange(from, to *broker) bool {
	gap := from.bytes - to.bytes
	if gap <= max(minGap, from.bytes/tolerance) {
		return false
	}
	back := filter(to.replicas, func(q *partition) bool { return q.mayMove(to, from) })
	slices.SortFunc(back, func(p, q *partition) int { return cmp.Compare(p.Size, q.Size) })
	var large, small *partition
	var best int64
	for _, p := range from.replicas {
		if !p.mayMove(from, to) {
			continue
		}
		// The ideal partner is smaller by half of the gap.
		i, _ := slices.BinarySearchFunc(back, p.Size-gap/2, func(q *partition, size int64) int { return cmp.Compare(q.Size, size) })
		for _, q := range back[max(i-1, 0):min(i+1, len(back))] {
			d := p.Size - q.Size
			if gain := min(d, gap-d) - (p.Size+q.Size)/tolerance; gain > best {
				large, small, best = p, q, gain
			}
		}
	}
	if large == nil {
		return false
	}
	large.move(from, to)
	small.move(to, from)
	return true
}

// spreadLeaders reorders replicas. A busy broker may share no partition with an idle one. So it
// looks for a chain of brokers in which each hands one partition to the next.
func (l *layout) spreadLeaders() {
	h := handovers{}
	for _, p := range l.partitions {
		if !p.pinned {
			p.prefer(slices.MinFunc(p.on, func(a, b *broker) int { return a.LeaderRank - b.LeaderRank }))
		}
		h.add(p)
	}
	order := slices.Clone(l.open)
	for changed := true; changed; {
		slices.SortStableFunc(order, func(a, b *broker) int { return compareLeaders(b, a) })
		changed = slices.ContainsFunc(order, func(b *broker) bool { return h.relieve(b, order) })
	}
}

// handovers lists, for a pair of brokers, the partitions that the first leads and the second
// follows. Outdated entries remain until find meets them.
type handovers map[[2]*broker][]*partition

func (h handovers) add(p *partition) {
	if p.pinned {
		return
	}
	for _, b := range p.on[1:] {
		if b.LeaderRank == p.on[0].LeaderRank {
			pair := [2]*broker{p.on[0], b}
			h[pair] = append(h[pair], p)
		}
	}
}

func (h handovers) find(from, to *broker) *partition {
	pair := [2]*broker{from, to}
	for list := h[pair]; len(list) > 0; list = h[pair] {
		// Take it from anywhere in the list. Otherwise one topic would give up all of its leaders.
		i := int(uint32(len(list)) * 2654435761 >> 8 % uint32(len(list)))
		if list[i].on[0] == from {
			return list[i]
		}
		list[i] = list[len(list)-1]
		h[pair] = list[:len(list)-1]
	}
	return nil
}

// relieve passes one leadership from busy along the shortest chain to the idlest broker in reach.
func (h handovers) relieve(busy *broker, all []*broker) bool {
	reached, via := []*broker{busy}, map[*broker]*partition{}
	for i := 0; i < len(reached) && len(reached) < len(all); i++ {
		for _, b := range all {
			if b != busy && via[b] == nil {
				via[b] = h.find(reached[i], b)
				if via[b] != nil {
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
		p := via[b]
		previous := p.on[0]
		p.prefer(b)
		h.add(p)
		b = previous
	}
	return true
}
