package balance

import (
	"cmp"
	"slices"
)

// Even pursues all goals with the open brokers. It puts no partition into fewer racks, and fills no
// disk above the Ceiling.
//
// Each step improves one goal and harms no earlier one, so the search ends. The order of the steps
// only saves copies: filling a new broker by numbers evens out the rest on the way, and a change of
// leader is tried before a copy.
func (c *Cluster) Even() []Move {
	l := newLayout(c)
	l.search(l.followRanks, l.spreadRacks, l.relieveDisks, l.levelReplicas, l.levelBytes, l.handOverTraffic, l.moveTraffic, l.spreadLeaders)
	return l.moves()
}

// Leaders is like Even, but only reorders replicas. Its moves copy no data.
func (c *Cluster) Leaders() []Move {
	l := newLayout(c)
	l.search(l.followRanks, l.handOverTraffic, l.spreadLeaders)
	return l.moves()
}

// search repeats steps until none changes anything, and begins with the first after each change.
func (l *layout) search(steps ...func() (changed bool)) {
	changes := func(step func() bool) bool { return step() }
	for l.tolerance = reluctant; slices.ContainsFunc(steps, changes); {
		l.tolerance = thorough
	}
}

func (l *layout) spreadRacks() (changed bool) {
	var crowded []*partition
	for _, b := range l.open {
		for i := range b.replicas {
			if r := &b.replicas[i]; r.crowded && !r.fixed && l.racks > 1 {
				crowded = append(crowded, r.partition)
			}
		}
	}
	for _, p := range crowded {
		for l.spreadOne(p) {
			changed = true
		}
	}
	return changed
}

func (l *layout) spreadOne(p *partition) bool {
	var from, to *broker
	for _, b := range p.on {
		if b.isOpen() && (from == nil || cmp.Or(p.inRack(b)-p.inRack(from), compareReplicas(b, from)) > 0) {
			from = b
		}
	}
	if from == nil || p.inRack(from) < 2 {
		return false
	}
	r := &from.replicas[p.slots[slices.Index(p.on, from)]]
	for _, b := range l.open {
		if p.inRack(b)+1 < p.inRack(from) && l.mayMove(r, from, b) && (to == nil || l.compareTargets(p, b, to) < 0) {
			to = b
		}
	}
	if to != nil {
		p.move(from, to)
	}
	return to != nil
}

// level calls improve for pairs of brokers, the fullest and the emptiest first, until it has failed
// for every pair.
func (l *layout) level(compare func(a, b *broker) int, improve func(from, to *broker) bool) (changed bool) {
	order, failed := slices.Clone(l.open), make([]bool, len(l.open)*len(l.open))
	step := func() bool {
		slices.SortStableFunc(order, compare)
		for i, from := range slices.Backward(order) {
			for _, to := range order[:i] {
				pair := from.index*len(order) + to.index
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

// moreCopies is -1 if a move saves a copy of the plan, 0 if it only redirects one, and otherwise 1.
func (p *partition) moreCopies(from, to *broker) int64 {
	return int64(count(slices.Contains(p.Replicas, from.ID)) - count(slices.Contains(p.Replicas, to.ID)))
}

func distance(a, b int64) int64 { return max(a-b, b-a) }

// relieveDisks moves replicas off the disks that are too full.
func (l *layout) relieveDisks() bool {
	room := func(b *broker, percent int) int64 { return b.Disk.roomBelow(percent) - b.gained }
	fuller := func(a, b *broker) int { return cmp.Compare(room(b, Ceiling), room(a, Ceiling)) }
	return l.level(fuller, func(from, to *broker) bool {
		excess := -room(from, l.tolerance.full)
		// If other files fill the disk, the last replicas make no difference.
		worthwhile := float64(from.bytes.amount) >= float64(from.Disk.Capacity)/slackOfDisk*l.tolerance.doubt
		return excess > 0 && worthwhile && moveCheapest(from, to,
			func(r *replica) bool { return l.surelyCounts(&l.bytes, r.size) && l.mayMove(r, from, to) },
			func(r *replica) [3]int64 { return [3]int64{distance(r.size, excess)} })
	})
}

func (l *layout) levelBytes() bool {
	return l.level(compareBytes, func(from, to *broker) bool {
		if !l.isHigh(&l.bytes, &from.bytes) || !l.closes(&from.bytes, &to.bytes, 1) {
			return false
		}
		ideal := int64((from.bytes.with(0) - to.bytes.with(0)) / (1/from.bytes.fair + 1/to.bytes.fair))
		ideal = min(ideal, from.bytes.amount-int64(from.bytes.fair))
		return moveCheapest(from, to,
			func(r *replica) bool {
				return l.surelyCounts(&l.bytes, r.size) && l.closes(&from.bytes, &to.bytes, r.size) && l.mayMove(r, from, to)
			},
			func(r *replica) [3]int64 { return [3]int64{r.moreCopies(from, to), distance(r.size, ideal)} })
	})
}

// levelReplicas prefers a replica that has to be copied anyway, then a topic that is uneven between
// the two brokers, then the size that evens out their bytes.
func (l *layout) levelReplicas() bool {
	return l.level(compareReplicas, func(from, to *broker) bool {
		gap := len(from.replicas) - len(to.replicas)
		if gap < 2 || !l.straddlesMean(from, to) {
			return false
		}
		ideal, a := (from.bytes.amount-to.bytes.amount)/int64(gap), l.allowance(from, to)
		return moveCheapest(from, to,
			func(r *replica) bool {
				return a.takesBytes(r.size) && a.takesTraffic(r.traffic, r.whole) && l.mayMove(r, from, to) &&
					(from.LeaderRank == to.LeaderRank || l.anyMayLead(r, from, to))
			},
			func(r *replica) [3]int64 {
				return [3]int64{r.moreCopies(from, to), int64(to.topics[r.topic] - from.topics[r.topic]), distance(r.size, ideal)}
			})
	})
}

// straddlesMean reports whether the mean number of replicas lies between those of two brokers: that
// of the cluster, or of their rack. Where disks differ, numbers can't be even. Brokers that both
// give and take would then trade large replicas for small ones without end.
func (l *layout) straddlesMean(from, to *broker) bool {
	straddles := func(counts func(*broker) bool) bool {
		var replicas, brokers int
		for _, b := range l.open {
			if counts(b) {
				replicas, brokers = replicas+len(b.replicas), brokers+1
			}
		}
		return len(from.replicas)*brokers > replicas && len(to.replicas)*brokers < replicas
	}
	return straddles((*broker).isOpen) || (from.rack == to.rack && straddles(func(b *broker) bool { return b.rack == to.rack }))
}

// anyMayLead reports whether each replica has room for the leader's traffic after a move. A move
// between ranks may change the leader.
func (l *layout) anyMayLead(r *replica, from, to *broker) bool {
	lacksRoom := func(b *broker) bool {
		a := l.allowance(b, b)
		return b != from && b.isOpen() && !a.takesTraffic(r.trafficOn(r.on[0]), r.whole)
	}
	return !lacksRoom(to) && !slices.ContainsFunc(r.on[1:], lacksRoom)
}

func compareReplicas(a, b *broker) int { return len(a.replicas) - len(b.replicas) }
func compareLeaders(a, b *broker) int  { return a.leaders - b.leaders }
func compareBytes(a, b *broker) int    { return cmp.Compare(a.bytes.with(0), b.bytes.with(0)) }
func compareTraffic(a, b *broker) int  { return cmp.Compare(a.traffic.amount, b.traffic.amount) }
