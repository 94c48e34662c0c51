package balance

// This file says when bytes and traffic are even enough. All its constants are guesses.

// tolerance has the limits of a search. Those for a gauge are multiples of the fair share.
type tolerance struct {
	high   float64 // a broker above it is relieved
	room   float64 // later goals may fill a broker up to it
	margin float64 // by which a receiver must stay below what the giver had
	full   int     // a disk above so many percent is relieved
	spare  float64 // the part of a disk below the ceiling that is not filled
	// doubt widens the other limits, to the disadvantage of a change.
	doubt float64
}

// Logs grow and traffic varies, so a search would always find something to move at one of its
// limits. Therefore a plan begins only if a reluctant search finds a change, and is then thorough.
// Each change that the first accepts, the second accepts too, also with slightly different figures.
var (
	reluctant = tolerance{high: 1.15, room: 1.05, margin: 0.08, full: Ceiling + 5, spare: 0.02, doubt: 2}
	thorough  = tolerance{high: 1.10, room: 1.10, margin: 0.02, full: Ceiling, doubt: 1}
)

const (
	// A broker may be so far above any limit, because less isn't worth a change. For a small disk
	// it is one part in slackOfDisk instead.
	slackBytes, slackTraffic = 64 << 20, 64 << 10
	slackOfDisk              = 100
	// A partition with less than one part in slight of the average doesn't count. Otherwise a
	// broker with one huge partition would give up hundreds of others for nothing.
	slight = 16
)

// gauge is a broker's part of the bytes or of the traffic.
type gauge struct {
	amount int64
	fair   float64 // never 0 for an open broker
}

// with returns the level after an addition, as a multiple of the fair share.
func (g *gauge) with(more int64) float64 { return float64(g.amount+more) / g.fair }

// measure has what all gauges of one kind share.
type measure struct {
	slack  float64 // a multiple of the fair share
	slight float64 // a partition's amount
}

func wholeTraffic(p *Partition) int64 { return p.In*int64(2*len(p.Replicas)-1) + p.Out }

func (l *layout) findSlight(partitions []Partition) {
	for i := range partitions {
		l.bytes.slight += float64(partitions[i].Size) / float64(slight*len(partitions))
		l.traffic.slight += float64(wholeTraffic(&partitions[i])) / float64(slight*len(partitions))
	}
}

func (l *layout) weigh(p *partition) {
	if float64(p.Size) >= l.bytes.slight {
		p.bytes = p.Size
	}
	if float64(wholeTraffic(p.Partition)) >= l.traffic.slight {
		p.in, p.lead = p.In, Traffic(p.In, p.Out, len(p.Replicas), true)-p.In
	}
}

// calibrate sets the fair shares. If the size of some disk is unknown, all count as equal.
func (l *layout) calibrate() {
	bytes, traffic, capacity, n := 1.0, 1.0, 0.0, float64(len(l.open))
	sized := true
	for _, b := range l.open {
		bytes, traffic, capacity = bytes+float64(b.bytes.amount), traffic+float64(b.traffic.amount), capacity+float64(b.Disk.Capacity)
		sized = sized && b.Disk.Capacity > 0
	}
	l.bytes.slack, l.traffic.slack = slackBytes*n/bytes, slackTraffic*n/traffic
	if sized {
		l.bytes.slack = min(l.bytes.slack, capacity/slackOfDisk/bytes)
	}
	for _, b := range l.open {
		b.bytes.fair, b.traffic.fair = bytes/n, traffic/n
		if sized {
			b.bytes.fair = bytes * float64(b.Disk.Capacity) / capacity
		}
	}
}

// isHigh reports whether a broker should be relieved.
func (l *layout) isHigh(m *measure, g *gauge) bool {
	return g.with(0) > l.tolerance.high+m.slack*l.tolerance.doubt
}

// closes reports whether the transfer of an amount brings two brokers closer.
func (l *layout) closes(from, to *gauge, amount int64) bool {
	return amount > 0 && to.with(amount) < from.with(0)-l.tolerance.margin
}

// harmless returns the largest amount that a later goal may transfer.
func (l *layout) harmless(m *measure, from, to *gauge) int64 {
	level := max(l.tolerance.room+m.slack/l.tolerance.doubt, from.with(0)-l.tolerance.margin)
	return max(int64(level*to.fair)-to.amount-1, 0)
}

// surelyCounts compares a partition's amount with the slight one.
func (l *layout) surelyCounts(m *measure, amount int64) bool {
	return amount > 0 && float64(amount) >= m.slight*l.tolerance.doubt
}

// allowance is what a later goal may transfer from one broker to another.
type allowance struct{ bytes, traffic, slightBytes, slightTraffic int64 }

func (l *layout) allowance(from, to *broker) allowance {
	return allowance{
		bytes: l.harmless(&l.bytes, &from.bytes, &to.bytes), slightBytes: int64(l.bytes.slight / l.tolerance.doubt),
		traffic: l.harmless(&l.traffic, &from.traffic, &to.traffic), slightTraffic: int64(l.traffic.slight / l.tolerance.doubt),
	}
}

func (a *allowance) takesBytes(size int64) bool { return size < a.slightBytes || size <= a.bytes }

// takesTraffic is about an amount of a partition's whole traffic.
func (a *allowance) takesTraffic(amount, whole int64) bool {
	return whole < a.slightTraffic || amount <= a.traffic
}

// trafficOn returns the traffic of the replica on a broker.
func (p *partition) trafficOn(b *broker) int64 {
	return Traffic(p.In, p.Out, len(p.on), p.on[0] == b)
}

// leaderTraffic returns what the leader has more than a follower.
func (p *partition) leaderTraffic() int64 { return p.trafficOn(p.on[0]) - p.In }
