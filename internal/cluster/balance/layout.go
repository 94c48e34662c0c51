package balance

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Guesses: Cluster.Rate if it is unknown, and the longest time for which a plan expects the disks
// to grow. Retention sets in at some point, and each batch of moves is checked again.
const usualRate, longestGrowth = 50 << 20, 30 * 60

// layout is the cluster as it will be after the moves planned so far.
type layout struct {
	open       []*broker // ordered by ID
	partitions []*partition
	racks      int     // of the open brokers
	seconds    float64 // for which producers write while the plan is carried out
	bytes      measure
	traffic    measure
	tolerance  tolerance
}

type broker struct {
	Broker
	index    int  // in layout.open
	rack     int  // a number for Rack
	stays    bool // its replicas count for its rack
	replicas []replica
	cursor   int             // where the next sample of the replicas begins
	topics   map[int32]int32 // the number of replicas of each topic
	leaders  int

	bytes, traffic        gauge
	ceilingRoom, brimRoom int64 // before the plan
	gained                int64 // bytes, less those that leave
	copied                int64 // the bytes that it must copy
	inflow                int64 // bytes a second that are written to its replicas
}

func (b *broker) isOpen() bool { return b.State == Open }

type partition struct {
	*Partition           // before the plan
	on         []*broker // after the plan
	slots      []int32   // on[i].replicas[slots[i]] is this partition
	topic      int32     // a number for ID.Topic
	pinned     bool      // it is Fixed, or has a replica on a closed broker
	// bytes, in and lead are what the gauges count for each replica, and more for the leader. They
	// are 0 if they are slight.
	bytes, in, lead int64
}

func newLayout(c *Cluster, leaving ...kafka.BrokerID) *layout {
	l := &layout{tolerance: thorough}
	byID, racks := map[kafka.BrokerID]*broker{}, numbering{}
	for _, given := range c.Brokers {
		b := &broker{Broker: given, rack: int(racks.of(given.Rack)), stays: !slices.Contains(leaving, given.ID), topics: map[int32]int32{}}
		b.ceilingRoom, b.brimRoom = b.Disk.RoomBelowCeiling(), b.Disk.Room()
		if !b.stays {
			b.State = Closed
		} else if b.isOpen() {
			l.open = append(l.open, b)
		}
		byID[b.ID] = b
	}
	slices.SortFunc(l.open, func(a, b *broker) int { return cmp.Compare(a.ID, b.ID) })
	for i, b := range l.open {
		b.index = i
		l.racks += count(!slices.ContainsFunc(l.open[:i], func(o *broker) bool { return o.rack == b.rack }))
	}
	l.findSlight(c.Partitions)
	all, topics := make([]partition, len(c.Partitions)), numbering{}
	for i := range all {
		p := &all[i]
		p.Partition = &c.Partitions[i]
		p.topic, p.pinned = topics.of(p.ID.Topic), p.Fixed || len(p.Replicas) == 0
		p.on, p.slots = make([]*broker, 0, len(p.Replicas)), make([]int32, 0, len(p.Replicas))
		l.weigh(p)
		for _, id := range p.Replicas {
			if byID[id] == nil {
				byID[id] = &broker{Broker: Broker{ID: id, State: Closed}, topics: map[int32]int32{}}
			}
			p.pinned = p.pinned || byID[id].State == Closed
			p.add(byID[id])
		}
		p.refresh()
		l.partitions = append(l.partitions, p)
	}
	for _, b := range l.open { // a broker copies at most about what an average one has
		l.seconds += float64(b.gained) / float64(len(l.open)) / float64(cmp.Or(c.Rate, usualRate))
		b.gained = 0
	}
	l.seconds = min(l.seconds, longestGrowth)
	l.calibrate()
	return l
}

// numbering gives names numbers, which are quicker to compare.
type numbering map[string]int32

func (n numbering) of(name string) int32 {
	if _, seen := n[name]; !seen {
		n[name] = int32(len(n))
	}
	return n[name]
}

func (l *layout) moves() (out []Move) {
	for _, p := range l.partitions {
		if slices.EqualFunc(p.on, p.Replicas, func(b *broker, id kafka.BrokerID) bool { return b.ID == id }) {
			continue
		}
		ids := make([]kafka.BrokerID, len(p.on))
		for i, b := range p.on {
			ids[i] = b.ID
		}
		out = append(out, Move{p.ID, ids})
	}
	return out
}

// add gives the partition one more replica. The caller refreshes it.
func (p *partition) add(b *broker) {
	p.on, p.slots = append(p.on, nil), append(p.slots, 0)
	p.place(len(p.on)-1, b)
}

// remove takes away a follower.
func (p *partition) remove(b *broker) {
	i := slices.Index(p.on, b)
	p.lift(i)
	p.on, p.slots = slices.Delete(p.on, i, i+1), slices.Delete(p.slots, i, i+1)
	p.refresh()
}

func (p *partition) move(from, to *broker) {
	i := slices.Index(p.on, from)
	p.lift(i)
	p.place(i, to)
	p.refresh()
}

// place puts replica i on b.
func (p *partition) place(i int, b *broker) {
	p.on[i], p.slots[i] = b, int32(len(b.replicas))
	b.replicas = append(b.replicas, replica{})
	p.count(i, 1)
}

// lift takes replica i off its broker.
func (p *partition) lift(i int) {
	b := p.on[i]
	last := b.replicas[len(b.replicas)-1]
	b.replicas[p.slots[i]], last.slots[slices.Index(last.on, b)] = last, p.slots[i]
	b.replicas = b.replicas[:len(b.replicas)-1]
	p.count(i, -1)
}

// count adds replica i to its broker's sums, or takes it out of them.
func (p *partition) count(i int, sign int64) {
	b := p.on[i]
	b.topics[p.topic] += int32(sign)
	b.gained, b.copied, b.inflow = b.gained+sign*p.Size, b.copied+sign*p.copiedBy(b), b.inflow+sign*p.In
	b.bytes.amount += sign * p.bytes
	b.traffic.amount += sign * p.in
	if i == 0 {
		p.countLeader(sign)
	}
}

func (p *partition) countLeader(sign int64) {
	p.on[0].leaders += int(sign)
	p.on[0].traffic.amount += sign * p.lead
}

// prefer makes b the preferred leader.
func (p *partition) prefer(b *broker) {
	i := slices.Index(p.on, b)
	p.countLeader(-1)
	p.on[0], p.on[i] = p.on[i], p.on[0]
	p.slots[0], p.slots[i] = p.slots[i], p.slots[0]
	p.countLeader(1)
	p.refresh()
}

// copiedBy returns the bytes that a broker must copy to have the partition.
func (p *partition) copiedBy(b *broker) int64 {
	if slices.Contains(p.Replicas, b.ID) {
		return 0
	}
	return p.Copied()
}

func (p *partition) lacks(b *broker) bool { return !slices.Contains(p.on, b) }

// inRack counts the replicas that remain in b's rack.
func (p *partition) inRack(b *broker) (n int) {
	for _, o := range p.on {
		n += count(o.stays && o.rack == b.rack)
	}
	return n
}

// fitsNow reports whether a broker stays below the brim with one more replica, even if those that
// leave it are the last to move.
func (l *layout) fitsNow(p *partition, to *broker) bool {
	return to.copied+p.copiedBy(to) <= to.brimRoom && to.Disk.Takes(p.copiedBy(to))
}

// fits reports whether it also ends below the ceiling, with what is written meanwhile.
func (l *layout) fits(p *partition, to *broker) bool {
	return p.Size+int64(float64(p.In)*l.seconds) <= l.room(to) && l.fitsNow(p, to)
}

// room is negative for a disk that is above the ceiling now, even if the plan relieves it. New
// replicas may arrive before the others have left.
func (l *layout) room(b *broker) int64 {
	if b.ceilingRoom < 0 {
		return b.ceilingRoom
	}
	return b.ceilingRoom - b.gained - int64(float64(b.inflow)*l.seconds+float64(b.Disk.Capacity)*l.tolerance.spare)
}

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
