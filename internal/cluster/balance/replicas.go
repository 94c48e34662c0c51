package balance

import (
	"iter"
	"slices"
)

// replica repeats what a search needs to pass over a partition. A broker's replicas are next to
// each other in memory, so going through them is many times as fast as visiting the partitions.
type replica struct {
	*partition
	size    int64
	copied  int64  // by a broker that takes it; 0 if the plan has moved the partition already
	whole   int64  // the traffic of all replicas
	traffic int64  // of this one
	racks   uint64 // a bit for each of the first 64 racks that has a replica
	crowded bool   // its rack has another
	leads   bool
	fixed   bool // it may not be copied
}

// refresh brings the replicas up to date after a change.
func (p *partition) refresh() {
	var racks uint64
	copied := p.Copied()
	for _, b := range p.on {
		copied = min(copied, p.Copied()-p.copiedBy(b))
		racks |= uint64(count(b.stays)) << b.rack
	}
	for i, b := range p.on {
		b.replicas[p.slots[i]] = replica{partition: p, size: p.Size, copied: copied, whole: wholeTraffic(p.Partition), traffic: p.trafficOn(b),
			racks: racks, crowded: p.inRack(b) > 1, leads: i == 0, fixed: p.pinned || p.Uncopied}
	}
}

// mayMove reports whether a replica can move without harm to the racks or the free space.
func (l *layout) mayMove(r *replica, from, to *broker) bool {
	otherRack := from.rack != to.rack
	if r.fixed || (otherRack && !r.crowded && r.racks&(1<<to.rack) != 0) || r.size > l.room(to) || r.copied > to.brimRoom-to.copied {
		return false
	}
	return (!otherRack || r.inRack(to) < r.inRack(from)) && r.lacks(to) && l.fits(r.partition, to)
}

// A step chooses among so many replicas, or among those that it finds within so many looks. These
// limits keep large clusters fast.
const choices, looks = 32, 256

// some yields a sample of a broker's replicas that suit, and none only if none suits.
func (b *broker) some(suits func(*replica) bool) iter.Seq[*replica] {
	// A large prime as the stride visits every replica once, and samples all topics early.
	const stride = 15485863
	return func(yield func(*replica) bool) {
		n := max(len(b.replicas), 1)
		step, found := stride%n, 0
		b.cursor %= n
		for i := 0; i < len(b.replicas) && found < choices && (found == 0 || i < looks); i++ {
			r := &b.replicas[b.cursor]
			b.cursor += step
			if b.cursor >= n {
				b.cursor -= n
			}
			if suits(r) {
				found++
				if !yield(r) {
					return
				}
			}
		}
	}
}

// cheapest returns the candidate with the lowest costs, of which earlier ones count first, or nil.
func cheapest(candidates iter.Seq[*replica], costs func(*replica) [3]int64) (best *partition) {
	var lowest [3]int64
	for r := range candidates {
		if c := costs(r); best == nil || slices.Compare(c[:], lowest[:]) < 0 {
			best, lowest = r.partition, c
		}
	}
	return best
}

// moveCheapest moves one of the replicas that suit, if there is any.
func moveCheapest(from, to *broker, suits func(*replica) bool, costs func(*replica) [3]int64) bool {
	p := cheapest(from.some(suits), costs)
	if p != nil {
		p.move(from, to)
	}
	return p != nil
}
