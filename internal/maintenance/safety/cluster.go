package safety

import (
	"cmp"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// Cluster describes a cluster at one moment.
type Cluster struct {
	Brokers    []Broker // all registered brokers
	Partitions []Partition
	// Voters are the members of the controller quorum. Without them, no step is safe.
	Voters []Voter
	Reach  Reach
	// ControllerRacks has the known racks of the controllers that are no brokers.
	ControllerRacks map[kafka.BrokerID]string
	// StaticVoters is true at kraft.version 0, where voters can't be removed.
	StaticVoters bool
	Racks        kafka.RackRule
	// HasTraffic is true if all live brokers have reported their partitions' traffic.
	HasTraffic bool
	// The operator may exclude brokers from plans, and limit the bytes a second that each copies.
	Excluded []kafka.BrokerID
	CopyRate int64
}

// Broker is a registered broker.
type Broker struct {
	ID       kafka.BrokerID
	Rack     string
	Live     bool // neither fenced nor shutting down
	Cordoned bool // none of its log directories accepts new replicas
	Disk     balance.Disk
}

// Voter is a controller with a vote.
type Voter struct {
	ID   kafka.BrokerID
	Live bool // it is the leader, or has caught up with the leader within VoterLag
}

// Reach has the voters that the active controller can't connect to. They count for its commits,
// because they fetch. They don't count for the election of its successor.
type Reach struct {
	Leader    kafka.BrokerID
	Unreached []extension.UnreachedVoter
}

// VoterLag is the time after which a voter that hasn't caught up no longer counts. It is the
// default of controller.quorum.fetch.timeout.ms. A healthy voter fetches four times as often.
const VoterLag = 2 * time.Second

// Partition is the state of a partition. During a move, Replicas includes Adding and Removing.
type Partition struct {
	ID               kafka.TopicPartition
	Leader           kafka.BrokerID // or NoBroker
	LeaderEpoch      int32
	Replicas, ISR    []kafka.BrokerID
	Adding, Removing []kafka.BrokerID
	MinISR           int   // the topic's min.insync.replicas, as its leader sees it
	Size             int64 // of one replica in bytes; 0 if unknown
	Skipped          int64 // the part of Size that a new replica leaves in remote storage
	// In and Out are the bytes a second that producers have written and consumers have read lately.
	In, Out int64
	// NextMinISR is the highest value that another leader may use, or 0 if that is MinISR. Without
	// ELR, each broker can have a default of its own.
	NextMinISR int
	// ByDefault is true if nobody has named min.insync.replicas, so that it follows the replicas.
	ByDefault bool
	// LastCopies are the replicas that have records which remote storage has lost. Other replicas
	// may have dropped those, although they are in sync.
	LastCopies []kafka.BrokerID
}

// SetMinISR sets MinISR and NextMinISR from the values that the leader and all brokers use for the
// topic. An unknown value is 0.
func (p *Partition) SetMinISR(leaders kafka.MinISR, all []kafka.MinISR) {
	number := func(m kafka.MinISR) int { // a named value stays, because a move may add replicas
		return max(int(m), m.Of(len(p.Replicas), len(p.Adding), len(p.Removing)))
	}
	p.NextMinISR = 0
	p.ByDefault = leaders == kafka.DefaultMinISR && !slices.ContainsFunc(all, func(m kafka.MinISR) bool { return m > 0 })
	for _, m := range all {
		if m != 0 {
			p.NextMinISR = max(p.NextMinISR, number(m))
		}
	}
	p.MinISR = cmp.Or(number(leaders), p.NextMinISR)
}

// Move gives a partition new replicas.
type Move = balance.Move

// ChoosingDirs returns the cluster as it is for a tool that chooses the log directory of each new
// replica. A replica then has to fit only one disk of its broker.
func (c *Cluster) ChoosingDirs() *Cluster {
	out := *c
	out.Brokers = slices.Clone(c.Brokers)
	for i, b := range c.Brokers {
		out.Brokers[i].Disk.Largest = b.Disk.Roomiest
	}
	return &out
}

// Broker returns a registered broker. For any other ID, it returns a broker that isn't live.
func (c *Cluster) Broker(id kafka.BrokerID) (b Broker, registered bool) {
	if i := slices.IndexFunc(c.Brokers, func(b Broker) bool { return b.ID == id }); i >= 0 {
		return c.Brokers[i], true
	}
	return Broker{ID: id}, false
}

// Votes reports whether a node is a voter.
func (c *Cluster) Votes(id kafka.BrokerID) bool {
	return slices.ContainsFunc(c.Voters, func(v Voter) bool { return v.ID == id })
}

// Layout returns the input for package balance. Ongoing moves count as completed.
func (c *Cluster) Layout() *balance.Cluster {
	out := &balance.Cluster{Rate: c.CopyRate, Partitions: make([]balance.Partition, 0, len(c.Partitions))}
	disks := c.disksAfterMoves()
	for _, b := range c.Brokers {
		state := balance.Open
		if !b.Live || b.Cordoned {
			state = balance.Closed
		} else if slices.Contains(c.Excluded, b.ID) {
			state = balance.Excluded
		}
		out.Brokers = append(out.Brokers, balance.Broker{ID: b.ID, Rack: b.Rack, State: state, Disk: disks[b.ID]})
	}
	for i := range c.Partitions {
		p := &c.Partitions[i]
		planned := balance.Partition{ID: p.ID, Replicas: p.Replicas, Size: p.Size, Skipped: p.Skipped}
		if p.Moving() {
			planned.Replicas = p.Target()
		}
		if c.HasTraffic {
			planned.In, planned.Out = p.In, p.Out
		}
		out.Partitions = append(out.Partitions, planned)
	}
	return out
}

// disksAfterMoves counts the moves that are under way. It is unknown how far they are, so they
// count in full.
func (c *Cluster) disksAfterMoves() map[kafka.BrokerID]balance.Disk {
	disks := map[kafka.BrokerID]balance.Disk{}
	for _, b := range c.Brokers {
		disks[b.ID] = b.Disk
	}
	for i := range c.Partitions {
		p := &c.Partitions[i]
		for _, id := range without(p.Adding, p.ISR) {
			d := disks[id]
			d.Used += p.Size - p.Skipped
			disks[id] = d
		}
		for _, id := range p.Removing {
			d := disks[id]
			d.Leaving += p.Size
			disks[id] = d
		}
	}
	return disks
}

// CopyStopsWrites reports whether a partition would refuse writes while a new replica catches up.
// That happens if it has fewer replicas than min.insync.replicas.
func (c *Cluster) CopyStopsWrites(p Partition) bool {
	return c.service(p) == writable && len(c.InSync(p)) < min(p.MinISR, len(p.Replicas)+1)
}

// Moving reports whether a reassignment is in progress.
func (p Partition) Moving() bool { return len(p.Adding)+len(p.Removing) > 0 }

// Target returns the replicas that remain when the ongoing move, if any, has ended.
func (p Partition) Target() []kafka.BrokerID { return without(p.Replicas, p.Removing) }

// Required returns the number of in-sync replicas that writes with acks=all need.
func (p Partition) Required() int { return max(1, min(p.MinISR, len(p.Replicas))) }

// InSync returns the members of a partition's ISR that can serve it.
func (c *Cluster) InSync(p Partition) []kafka.BrokerID {
	if p.Leader == kafka.NoBroker {
		return nil
	}
	return c.live(p.ISR)
}

func (c *Cluster) live(ids []kafka.BrokerID) []kafka.BrokerID {
	return slices.DeleteFunc(slices.Clone(ids), func(id kafka.BrokerID) bool { b, _ := c.Broker(id); return !b.Live })
}

// service is what a partition offers its clients. More is better.
type service int

const (
	offline service = iota
	readable
	writable
)

func (c *Cluster) serviceWith(p Partition, isr []kafka.BrokerID) service {
	switch inSync := len(isr); {
	case inSync == 0:
		return offline
	case inSync < p.Required():
		return readable
	case !c.Racks.Met(p.Replicas, p.Adding, isr):
		return readable
	}
	return writable
}

// LacksRack reports whether a partition's in-sync replicas are in too few racks.
func (c *Cluster) LacksRack(p Partition) bool { return !c.Racks.Met(p.Replicas, p.Adding, c.InSync(p)) }

func (c *Cluster) service(p Partition) service { return c.serviceWith(p, c.InSync(p)) }

// settled returns a partition after its new replicas have caught up as far as they can.
func (c *Cluster) settled(p Partition) Partition {
	if !p.Moving() || c.service(p) == offline {
		return p
	}
	p.ISR = slices.Concat(p.ISR, without(p.Adding, p.ISR))
	return c.completed(p)
}

// completed ends a partition's move if the controller would.
func (c *Cluster) completed(p Partition) Partition {
	if len(c.awaited(p)) == 0 {
		if slices.Contains(p.Removing, p.Leader) {
			p.MinISR = max(p.MinISR, p.NextMinISR)
		}
		p.Replicas, p.ISR, p.Adding, p.Removing = p.Target(), without(p.ISR, p.Removing), nil, nil
		if p.ByDefault {
			p.MinISR, p.NextMinISR = kafka.DefaultMinISR.Of(len(p.Replicas), 0, 0), 0
		}
	}
	return p
}

// awaited returns the replicas that must join the ISR before a move ends. The last new replica
// makes up for one in sync. For more, the controller wants min.insync.replicas copies to stay.
func (c *Cluster) awaited(p Partition) []kafka.BrokerID {
	target := p.Target()
	behind := without(target, c.InSync(p))
	leaving := without(c.InSync(p), target)
	tooFewStay := len(leaving) > 1 && len(target)-len(without(behind, p.Adding)) < min(p.MinISR, len(target))
	if len(p.Adding) < len(p.Removing) || tooFewStay {
		return behind
	}
	return without(p.Adding, c.InSync(p))
}

// HasMajority reports whether enough voters are live.
func (c *Cluster) HasMajority() bool {
	live, needed := c.quorum()
	return live >= needed
}

// quorum returns the number of live voters, and how many a majority needs.
func (c *Cluster) quorum() (live, needed int) {
	for _, v := range c.Voters {
		if v.Live {
			live++
		}
	}
	return live, len(c.Voters)/2 + 1
}

// needsLeader reports whether unreachable voters would keep the others from replacing the active
// controller.
func (c *Cluster) needsLeader() bool {
	reachable, unreachable := 0, 0
	for _, v := range c.Voters {
		switch {
		case !v.Live || v.ID == c.Reach.Leader:
		case slices.ContainsFunc(c.Reach.Unreached, func(u extension.UnreachedVoter) bool { return u.ID == v.ID && !u.Pending }):
			unreachable++
		default:
			reachable++
		}
	}
	_, needed := c.quorum()
	return unreachable > 0 && reachable < needed
}

// keepsLeader reports whether the active controller still runs and votes.
func (c *Cluster) keepsLeader() bool {
	return slices.Contains(c.Voters, Voter{ID: c.Reach.Leader, Live: true})
}

func without(list, ids []kafka.BrokerID) []kafka.BrokerID {
	return slices.DeleteFunc(slices.Clone(list), func(id kafka.BrokerID) bool { return slices.Contains(ids, id) })
}
