package replace

import (
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// MayBeLast reports whether a replica outside the ISR may have a record that the leader lacks.
func MayBeLast(image *metadata.Image, topic kafka.TopicID, id int32, p *metadata.Partition) bool {
	_, unclean := image.ConfigValue(safeguard.Notes, safeguard.NoteKey(safeguard.UncleanNote, topic, id))
	_, anyUnclean := image.ConfigValue(safeguard.Notes, safeguard.AnyUncleanNote)
	return unclean || anyUnclean || p.Leader == kafka.NoBroker || p.Incomplete(p.Leader)
}

// Plan returns at most limit moves away from the lost broker. crowded has the brokers that they
// fill above balance.Ceiling. obstacle says why some other replica must stay, or is empty.
func (s *Survey) Plan(image *metadata.Image, lost kafka.BrokerID, limit int) (moves []balance.Move, crowded []kafka.BrokerID, obstacle string) {
	l := layout{image: image, lost: lost, racks: kafka.RackRule{Racks: safeguard.Racks(image)}, disks: map[kafka.BrokerID]*balance.Disk{}, apart: map[kafka.BrokerID]int64{}}
	for b := range image.Brokers() {
		switch r := s.of(b.ID); {
		case !b.Active():
		case r.err != nil:
			return nil, nil, fmt.Sprintf("The controller can't ask broker %d about its disks: %v. It needs the inter-broker listener, and Describe on the cluster.", b.ID, r.err)
		case r.rolling:
			return nil, nil, "A roll is running."
		case r.open:
			l.disks[b.ID] = new(r.disk)
			if r.disk.Largest > 0 { // all moves of one round may go to the same volume
				l.apart[b.ID] = max(r.disk.Room()-r.disk.Largest, 0)
			}
		}
	}
	l.addPartitions(s)
	moves = l.place(limit)
	return moves, l.crowded, l.obstacle
}

// layout is the input for package balance.
type layout struct {
	image      *metadata.Image
	lost       kafka.BrokerID
	racks      kafka.RackRule
	disks      map[kafka.BrokerID]*balance.Disk // of the open brokers, after the moves so far
	apart      map[kafka.BrokerID]int64         // their room outside of the tightest volume
	partitions []balance.Partition              // only those that may move have the lost broker
	crowded    []kafka.BrokerID
	obstacle   string // the first one
}

func (l *layout) leave(p kafka.TopicPartition, why string) {
	if l.obstacle == "" {
		l.obstacle = fmt.Sprintf("%v stays on broker %d: %s.", p, l.lost, why)
	}
}

func (l *layout) addPartitions(s *Survey) {
	for t := range l.image.Topics() {
		for id, p := range t.Partitions() {
			key := kafka.TopicPartition{Topic: t.Name, Partition: id}
			size, intact := s.of(p.Leader).intact[key]
			skipped := min(s.of(p.Leader).skipped[key], size)
			for _, b := range p.Adding {
				if disk := l.disks[b]; disk != nil {
					disk.Used += max(size-skipped-s.of(b).intact[key], 0)
				}
			}
			stays := true
			switch {
			case !p.HasReplica(l.lost):
			case !intact || MayBeLast(l.image, t.ID, id, &p):
				l.leave(key, "that may have its last copy of some records. Start it, or give that copy up with highwater drain")
			case !p.Reassigning():
				stays = false
			case !slices.Contains(p.Removing, l.lost):
				l.leave(key, "somebody else is moving it")
			}
			replicas := slices.DeleteFunc(slices.Clone(p.Replicas), func(b kafka.BrokerID) bool {
				mustNotMove := stays && b == l.lost
				return mustNotMove || slices.Contains(p.Removing, b)
			})
			l.partitions = append(l.partitions, balance.Partition{ID: key, Replicas: replicas, Size: size, Skipped: skipped})
		}
	}
}

// place returns those moves of a drain that fit, and keep the racks.
func (l *layout) place(limit int) (moves []balance.Move) {
	c := &balance.Cluster{Partitions: l.partitions}
	for b := range l.image.Brokers() {
		x := balance.Broker{ID: b.ID, Rack: l.racks.Racks[b.ID], State: balance.Closed}
		if l.room(b.ID) > 0 {
			x.State, x.Disk = balance.Open, *l.disks[b.ID]
		}
		c.Brokers = append(c.Brokers, x)
	}
	// A drain also places a partition that fits nowhere, and then finds no space for the others.
	for i, p := range l.partitions {
		if at := slices.Index(p.Replicas, l.lost); at >= 0 {
			if why := l.refusal(p, slices.Sorted(maps.Keys(l.disks))...); why != "" {
				l.leave(p.ID, why)
				l.partitions[i].Replicas = slices.Delete(p.Replicas, at, at+1)
			}
		}
	}
	planned, _ := c.Drain(l.lost)
	before := l.partitions // the moves have the same order
	for _, m := range planned {
		before = before[slices.IndexFunc(before, func(p balance.Partition) bool { return p.ID == m.Partition }):]
		p := before[0]
		to := m.Replicas[slices.IndexFunc(m.Replicas, func(b kafka.BrokerID) bool { return !slices.Contains(p.Replicas, b) })]
		if why := l.refusal(p, to); why != "" {
			l.leave(p.ID, why)
		} else if len(moves) < limit {
			moves = append(moves, m)
			l.disks[to].Used += p.Copied()
			if l.disks[to].RoomBelowCeiling() < 0 && !slices.Contains(l.crowded, to) {
				l.crowded = append(l.crowded, to)
			}
		}
	}
	return moves
}

func (l *layout) room(id kafka.BrokerID) int64 {
	if disk := l.disks[id]; disk != nil {
		return disk.Room() - l.apart[id]
	}
	return 0
}

// refusal says why none of these brokers can take the lost replica of a partition, or is empty.
func (l *layout) refusal(p balance.Partition, brokers ...kafka.BrokerID) string {
	why, after := "every other broker has it already, or lacks free space. Add one", slices.Clone(p.Replicas)
	for _, to := range brokers {
		switch after[slices.Index(p.Replicas, l.lost)] = to; {
		case slices.Contains(p.Replicas, to), l.room(to) <= 0, l.room(to) < p.Copied():
		case len(l.racks.Covered(nil, after)) < l.racksOf(p.Replicas):
			why = "it would be in fewer racks. Add a broker with free space to that rack"
			if l.image.Broker(l.lost) == nil {
				why = "it might be in fewer racks, because an unregistered broker's rack is unknown. Run highwater drain"
			}
		default:
			return ""
		}
	}
	return why
}

// racksOf counts the racks of replicas. An unregistered broker may have had one of its own.
func (l *layout) racksOf(replicas []kafka.BrokerID) int {
	n := len(l.racks.Covered(nil, replicas))
	if n > 0 && l.image.Broker(l.lost) == nil {
		n++
	}
	return n
}
