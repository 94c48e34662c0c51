package safety

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
)

// Stop judges stopping these nodes at the same time. A node is a broker, a controller or both.
func Stop(c *Cluster, nodes ...kafka.BrokerID) Verdict {
	t := newTrial(c)
	for _, id := range nodes {
		if _, ok := c.Broker(id); !ok && !c.Votes(id) {
			t.refuse(Invalid, "node %d is neither a broker nor a voter of this cluster", id)
		}
	}
	for i, b := range c.Brokers {
		t.after.Brokers[i].Live = b.Live && !slices.Contains(nodes, b.ID)
	}
	for i, v := range c.Voters {
		t.after.Voters[i].Live = v.Live && !slices.Contains(nodes, v.ID)
	}
	for i, p := range c.Partitions {
		if slices.Contains(nodes, p.Leader) {
			t.after.Partitions[i].MinISR = max(p.MinISR, p.NextMinISR)
		}
	}
	return t.verdict()
}

// Drain judges the moves of DrainPlan. The brokers keep running; ask Stop afterwards.
func Drain(c *Cluster, brokers ...kafka.BrokerID) Verdict {
	t := newTrial(c.ChoosingDirs())
	for _, id := range brokers {
		// A broker that was unregistered may still be named as a replica.
		if _, ok := c.Broker(id); !ok && !slices.ContainsFunc(c.Partitions, func(p Partition) bool { return slices.Contains(p.Replicas, id) }) {
			t.refuse(Invalid, "node %d is not a broker of this cluster", id)
		}
	}
	moves, stuck := DrainPlan(c, brokers...)
	for _, p := range stuck {
		t.refuseFor(p, Impossible, "has no other live, uncordoned broker to go to: add one, or lower the replication factor")
	}
	t.reassign(moves)
	return t.verdict()
}

// DrainPlan returns the moves that leave the brokers without replicas, including those that are
// already in progress. stuck lists the partitions for which too few brokers remain.
func DrainPlan(c *Cluster, brokers ...kafka.BrokerID) (moves []Move, stuck []kafka.TopicPartition) {
	for _, p := range c.Partitions {
		if target := p.Target(); len(without(p.Removing, brokers)) < len(p.Removing) && len(without(target, brokers)) == len(target) {
			moves = append(moves, Move{Partition: p.ID, Replicas: target})
		}
	}
	more, stuck := c.ChoosingDirs().Layout().Drain(brokers...)
	return append(moves, more...), stuck
}

// Reassign judges moving partitions. A move replaces the partition's ongoing one.
func Reassign(c *Cluster, moves []Move) Verdict {
	t := newTrial(c)
	t.reassign(moves)
	return t.verdict()
}

func (t *trial) reassign(moves []Move) {
	index := make(map[kafka.TopicPartition]int, len(t.before.Partitions))
	for i, p := range t.before.Partitions {
		index[p.ID] = i
	}
	sent := map[kafka.BrokerID]int64{} // bytes a second of new records, by leader
	incoming, gained := map[kafka.BrokerID]int64{}, map[kafka.BrokerID]int64{}
	for _, m := range moves {
		i, ok := index[m.Partition]
		switch {
		case !ok:
			t.refuseFor(m.Partition, Invalid, "does not exist")
		case t.moved[i]:
			t.refuseFor(m.Partition, Invalid, "is named twice")
		case t.checkReplicas(m):
			p := t.before.Partitions[i]
			t.noteLostRack(p, m)
			t.checkCopies(p, len(m.Replicas))
			for _, id := range without(m.Replicas, p.Replicas) {
				sent[p.Leader] += p.In
				incoming[id], gained[id] = incoming[id]+p.Size-p.Skipped, gained[id]+p.Size
				if b, _ := t.before.Broker(id); !b.Disk.Takes(p.Size - p.Skipped) {
					t.refuseFor(p.ID, NoSpace, "has %d bytes, but broker %d may put it on a disk with room for %d", p.Size-p.Skipped, id, b.Disk.Largest)
				}
			}
			for _, id := range without(p.Target(), m.Replicas) {
				gained[id] -= p.Size
			}
			p.Adding, p.Removing = without(m.Replicas, without(p.Replicas, p.Adding)), without(p.Replicas, m.Replicas)
			p.Replicas = slices.Concat(m.Replicas, p.Removing)
			t.after.Partitions[i], t.moved[i] = t.after.completed(p), true
		}
	}
	disks := t.before.disksAfterMoves()
	for _, b := range t.before.Brokers {
		if b.Live && incoming[b.ID] > 0 {
			t.checkDisk(b.ID, disks[b.ID], incoming[b.ID], gained[b.ID])
		}
		// No reason for a no: the traffic may have ended, and not all partitions move at once.
		if rate := t.before.CopyRate; rate > 0 && sent[b.ID] >= rate {
			t.unchecked = append(t.unchecked, fmt.Sprintf("broker %d must also send the new replicas %d bytes a second of new records, so with a throttle of %d they may never catch up", b.ID, sent[b.ID], rate))
		}
	}
}

// checkCopies judges a lower replication factor. Writes would go on, with fewer copies than before.
func (t *trial) checkCopies(p Partition, n int) {
	switch {
	case n >= min(len(p.Target()), len(p.Replicas)-len(p.Adding)):
	case n < p.MinISR:
		t.refuseFor(p.ID, FewCopies, "would have a replication factor of %d, and acknowledge records with fewer copies than min.insync.replicas=%d; lower that first", n, p.MinISR)
	case p.ByDefault && kafka.DefaultMinISR.Of(n, 0, 0) < p.MinISR:
		text := fmt.Sprintf("the default min.insync.replicas of %s falls to 1 with %d replicas, so acks=all can then mean one copy", p.ID.Topic, n)
		if !slices.Contains(t.unchecked, text) {
			t.unchecked = append(t.unchecked, text)
		}
	}
}

// CancelMove judges the return of a moving partition to its earlier replicas.
func CancelMove(c *Cluster, id kafka.TopicPartition) Verdict {
	t := newTrial(c)
	i := slices.IndexFunc(c.Partitions, func(p Partition) bool { return p.ID == id && p.Moving() })
	if i < 0 {
		t.refuseFor(id, Invalid, "is not moving")
		return t.verdict()
	}
	p := &t.after.Partitions[i]
	p.Replicas, p.ISR, p.Adding, p.Removing = without(p.Replicas, p.Adding), without(p.ISR, p.Adding), nil, nil
	t.checkLastCopies(*p)
	return t.verdict()
}

// checkDisk judges a broker that copies some bytes, and ends with so many more. The replicas that
// leave it make no room at first, because they may be the last to move.
func (t *trial) checkDisk(id kafka.BrokerID, d balance.Disk, copied, gained int64) {
	switch {
	case d.Capacity == 0:
		t.unchecked = append(t.unchecked, fmt.Sprintf("broker %d would receive %d bytes, and its free space is unknown", id, copied))
	case copied > d.Room():
		t.refuse(NoSpace, "broker %d would receive %d bytes, but has room for %d below its reserve and %d %%", id, copied, max(d.Room(), 0), balance.Brim)
	case gained > max(d.RoomBelowCeiling(), 0):
		t.unchecked = append(t.unchecked, fmt.Sprintf("broker %d would be %d %% full, and above the usual limit of %d %% with its reserve", id, d.Percent(gained), balance.Ceiling))
	}
}

// checkReplicas reports whether the controller would accept a move's replicas.
func (t *trial) checkReplicas(m Move) bool {
	n := len(t.reasons)
	if len(m.Replicas) == 0 {
		t.refuseFor(m.Partition, Invalid, "needs at least one replica")
	}
	for i, id := range m.Replicas {
		switch b, ok := t.before.Broker(id); {
		case !ok:
			t.refuseFor(m.Partition, Invalid, "can't be assigned to broker %d, which is not registered", id)
		case slices.Contains(m.Replicas[:i], id):
			t.refuseFor(m.Partition, Invalid, "can't be assigned to broker %d twice", id)
		case b.Cordoned:
			t.refuseFor(m.Partition, Impossible, "can't be assigned to broker %d, which is cordoned: drain it too, or undo its drain", id)
		}
	}
	return len(t.reasons) == n
}

// RemoveController judges removing a voter from the quorum. Its broker, if any, keeps running.
func RemoveController(c *Cluster, id kafka.BrokerID) Verdict {
	t := newTrial(c)
	switch {
	case !c.Votes(id):
		t.refuse(Invalid, "node %d is not a voter", id)
	case len(c.Voters) == 1:
		t.refuse(Impossible, "node %d is the only voter: add another controller first", id)
	case c.StaticVoters:
		t.refuse(Impossible, "the voters are fixed by controller.quorum.voters: upgrade kraft.version to 1 first")
	default:
		t.after.Voters = slices.DeleteFunc(t.after.Voters, func(v Voter) bool { return v.ID == id })
	}
	return t.verdict()
}

// SetMinISR judges setting min.insync.replicas of these topics, or of all if none is named.
func SetMinISR(c *Cluster, minISR int, topics ...string) Verdict {
	t := newTrial(c)
	if minISR < 1 {
		t.refuse(Invalid, "min.insync.replicas must be at least 1")
	}
	found := map[string]bool{}
	for _, name := range topics {
		found[name] = false
	}
	for i, p := range c.Partitions {
		if _, named := found[p.ID.Topic]; named || len(topics) == 0 {
			after := &t.after.Partitions[i]
			after.MinISR, after.NextMinISR, after.ByDefault, found[p.ID.Topic] = minISR, 0, false, true
			if p.Leader == kafka.NoBroker && len(p.ISR) == 0 {
				t.refuseFor(p.ID, Offline, "would stay offline: it has no leader, and the change makes the controller forget who may lead it")
			}
		}
	}
	for _, name := range topics {
		if !found[name] {
			t.refuse(Invalid, "topic %s does not exist", name)
		}
	}
	return t.verdict()
}

// noteLostRack names a move after which highwater.min.insync.racks protects a partition less. That
// is no reason for a no, because the operator may be giving a site up.
func (t *trial) noteLostRack(p Partition, m Move) {
	rule := t.before.Racks
	if rule.Min > 1 && len(rule.Covered(nil, m.Replicas)) < min(rule.Min, len(rule.Covered(p.Adding, p.Replicas))) {
		t.unchecked = append(t.unchecked, fmt.Sprintf("%s would be in fewer known racks than highwater.min.insync.racks=%d", p.ID, rule.Min))
	}
}
