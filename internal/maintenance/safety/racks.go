package safety

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// RackRisk is the harm that the loss of a rack would do. Its other fields are those of Risk.
type RackRisk struct {
	Rack     string           `json:"rack"`
	Nodes    []kafka.BrokerID `json:"nodes"` // all of the rack's brokers and voters
	Quorum   bool             `json:"quorum"`
	Offline  []string         `json:"offline,omitempty"`
	NoWrites []string         `json:"noWrites,omitempty"`
}

// rackOf returns the rack of a broker or voter, or "".
func (c *Cluster) rackOf(id kafka.BrokerID) string {
	b, _ := c.Broker(id)
	return cmp.Or(b.Rack, c.ControllerRacks[id])
}

// Nodes returns all brokers and voters, sorted.
func (c *Cluster) Nodes() (ids []kafka.BrokerID) {
	for _, b := range c.Brokers {
		ids = append(ids, b.ID)
	}
	for _, v := range c.Voters {
		ids = append(ids, v.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// NodesIn returns the brokers and voters that are known to be in one of the racks.
func (c *Cluster) NodesIn(racks ...string) []kafka.BrokerID {
	return slices.DeleteFunc(c.Nodes(), func(id kafka.BrokerID) bool {
		rack := c.rackOf(id)
		return rack == "" || !slices.Contains(racks, rack)
	})
}

// AllRacks returns the racks of the brokers and voters, sorted.
func (c *Cluster) AllRacks() (racks []string) {
	for _, id := range c.Nodes() {
		if rack := c.rackOf(id); rack != "" {
			racks = append(racks, rack)
		}
	}
	slices.Sort(racks)
	return slices.Compact(racks)
}

// VotersWithoutRack returns the voters whose rack is unknown, in a cluster with several racks.
func (c *Cluster) VotersWithoutRack() []kafka.BrokerID {
	if len(c.AllRacks()) < 2 {
		return nil
	}
	return slices.DeleteFunc(c.withoutRack(), func(id kafka.BrokerID) bool { return !c.Votes(id) })
}

func (c *Cluster) withoutRack() []kafka.BrokerID {
	return slices.DeleteFunc(c.Nodes(), func(id kafka.BrokerID) bool { return c.rackOf(id) != "" })
}

// StopRacks judges stopping all nodes of some racks, and some more nodes, at the same time.
func StopRacks(c *Cluster, racks []string, more ...kafka.BrokerID) Verdict {
	known := c.AllRacks()
	for _, rack := range racks {
		if !slices.Contains(known, rack) {
			text := fmt.Sprintf("no node has broker.rack=%q; the racks are %q", rack, known)
			return Verdict{Reasons: []Reason{{Kind: Invalid, Text: text}}, Risks: []Risk{}}
		}
	}
	v := Stop(c, slices.Concat(c.NodesIn(racks...), more)...)
	if unknown := without(c.withoutRack(), more); len(racks) > 0 && len(unknown) > 0 {
		v.Unchecked = append(v.Unchecked, fmt.Sprintf("nodes %v have no known rack, so the answer assumes that they keep running; name those that stop too", unknown))
	}
	return v
}

// RackRisks returns the racks whose loss would hurt. A cluster in one rack has none, because no
// placement could help it.
func (c *Cluster) RackRisks() []RackRisk { return c.rackRisks(nil) }

// rackRisks takes the partitions at the indexes in moved as they are after their moves. Its work
// grows with the replicas, and not with the racks.
func (c *Cluster) rackRisks(moved map[int]bool) []RackRisk {
	racks := c.AllRacks()
	if len(racks) < 2 {
		return nil
	}
	risks, loss := make([]RackRisk, len(racks)), rackLoss{c: c, live: map[kafka.BrokerID]*RackRisk{}}
	for i, rack := range racks {
		nodes := c.NodesIn(rack)
		risks[i] = RackRisk{Rack: rack, Nodes: nodes, Quorum: c.electsWithout(nil) && !c.electsWithout(nodes)}
	}
	for _, b := range c.Brokers {
		if i, known := slices.BinarySearch(racks, c.rackOf(b.ID)); b.Live && known {
			loss.live[b.ID] = &risks[i]
		} else if b.Live {
			loss.live[b.ID] = nil
		}
	}
	for i, p := range c.Partitions {
		loss.listed = loss.listed[:0]
		loss.try(c.settled(p))
		if p.Moving() && !moved[i] { // the loss may come before an earlier move has ended
			loss.try(p)
		}
	}
	return slices.DeleteFunc(risks, func(r RackRisk) bool { return !r.Quorum && len(r.Offline)+len(r.NoWrites) == 0 })
}

// electsWithout reports whether there is an active controller after these nodes have failed.
func (c *Cluster) electsWithout(nodes []kafka.BrokerID) bool {
	rest := Cluster{Voters: slices.Clone(c.Voters), Reach: c.Reach}
	for i, v := range rest.Voters {
		rest.Voters[i].Live = v.Live && !slices.Contains(nodes, v.ID)
	}
	return rest.HasMajority() && (rest.keepsLeader() || !rest.needsLeader())
}

// rackLoss adds partitions to the risks of their racks.
type rackLoss struct {
	c         *Cluster
	live      map[kafka.BrokerID]*RackRisk // the live brokers; nil without a rack
	listed    []*RackRisk                  // those that have the current partition
	isr, rest []kafka.BrokerID             // reused
}

func (l *rackLoss) try(p Partition) {
	if p.Leader == kafka.NoBroker {
		return
	}
	l.isr = slices.DeleteFunc(append(l.isr[:0], p.ISR...), func(id kafka.BrokerID) bool { _, live := l.live[id]; return !live })
	was := l.c.serviceWith(p, l.isr)
	for _, member := range l.isr {
		risk, after := l.live[member], p
		if risk == nil || slices.Contains(l.listed, risk) {
			continue
		}
		if l.live[p.Leader] == risk {
			after.MinISR = max(p.MinISR, p.NextMinISR)
		}
		l.rest = slices.DeleteFunc(append(l.rest[:0], l.isr...), func(id kafka.BrokerID) bool { return l.live[id] == risk })
		switch next := l.c.serviceWith(after, l.rest); {
		case next >= was:
			continue
		case next == offline:
			risk.Offline = append(risk.Offline, p.ID.String())
		default:
			risk.NoWrites = append(risk.NoWrites, p.ID.String())
		}
		l.listed = append(l.listed, risk)
	}
}
