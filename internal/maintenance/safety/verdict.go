package safety

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Verdict is the answer to whether a step is safe. Its JSON form is a public interface.
type Verdict struct {
	Safe    bool     `json:"safe"`
	Reasons []Reason `json:"reasons"` // empty if the step is safe
	// Risks lists the nodes whose failure after the step would hurt. They don't make it unsafe.
	Risks []Risk `json:"risks"`
	// RackRisks does the same for racks. It can't count the VotersWithoutRack.
	RackRisks         []RackRisk       `json:"rackRisks,omitempty"`
	VotersWithoutRack []kafka.BrokerID `json:"votersWithoutRack,omitempty"`
	// Unchecked names what the verdict doesn't cover, because the cluster doesn't reveal it or
	// only the operator can judge it.
	Unchecked []string `json:"unchecked,omitempty"`
}

// Reason is one objection to a step.
type Reason struct {
	Kind      Kind   `json:"kind"`
	Partition string `json:"partition,omitempty"`
	Text      string `json:"text"` // complete: it names the partition
}

// Kind classifies reasons.
type Kind string

// The kinds of reasons.
const (
	Invalid    Kind = "invalid"    // the step names something that doesn't exist
	Impossible Kind = "impossible" // the step can't be started, not even by force
	NoQuorum   Kind = "no-quorum"  // the controllers have no majority
	Offline    Kind = "offline"    // a partition loses its last in-sync replica
	NoWrites   Kind = "no-writes"  // a partition stops accepting writes with acks=all
	Stuck      Kind = "stuck"      // a move would not end
	NoSpace    Kind = "no-space"   // a broker's disks are too small
	FewCopies  Kind = "few-copies" // a partition gets fewer replicas than min.insync.replicas
	LastCopy   Kind = "last-copy"  // a move deletes records that remote storage has lost
)

// Risk is the harm that the failure of one more node would do.
type Risk struct {
	Node     kafka.BrokerID `json:"node"`
	Quorum   bool           `json:"quorum"` // the controllers would lose their majority
	Offline  []string       `json:"offline,omitempty"`
	NoWrites []string       `json:"noWrites,omitempty"`
}

// Has reports whether there is a reason of this kind.
func (v Verdict) Has(kind Kind) bool {
	return slices.ContainsFunc(v.Reasons, func(r Reason) bool { return r.Kind == kind })
}

// OutageOf returns the topic of a partition that would go offline or refuse writes. For any other
// reason, it returns "".
func (r Reason) OutageOf() (topic string) {
	if r.Kind != Offline && r.Kind != NoWrites {
		return ""
	}
	return r.Partition[:max(strings.LastIndexByte(r.Partition, '-'), 0)]
}

// AcceptOutage returns the verdict for an operator who accepts the outage of some topics, and the
// reasons that no longer count.
func (v Verdict) AcceptOutage(topics []string) (rest Verdict, accepted []Reason) {
	rest = v
	rest.Reasons = []Reason{}
	for _, r := range v.Reasons {
		if topic := r.OutageOf(); topic != "" && slices.Contains(topics, topic) {
			accepted = append(accepted, r)
		} else {
			rest.Reasons = append(rest.Reasons, r)
		}
	}
	rest.Safe = len(rest.Reasons) == 0
	return rest, accepted
}

// trial is a step tried on a copy of the cluster. Partitions have the same index in both.
type trial struct {
	before, after *Cluster
	moved         map[int]bool // the partitions that the step reassigns
	reasons       []Reason
	unchecked     []string
}

func newTrial(c *Cluster) *trial {
	after := &Cluster{Brokers: slices.Clone(c.Brokers), Partitions: slices.Clone(c.Partitions), Voters: slices.Clone(c.Voters), Reach: c.Reach, Racks: c.Racks}
	after.ControllerRacks = c.ControllerRacks
	return &trial{before: c, after: after, moved: map[int]bool{}, reasons: []Reason{}}
}

func (t *trial) refuse(kind Kind, format string, args ...any) {
	t.reasons = append(t.reasons, Reason{Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (t *trial) refuseFor(p kafka.TopicPartition, kind Kind, format string, args ...any) {
	t.reasons = append(t.reasons, Reason{kind, p.String(), p.String() + " " + fmt.Sprintf(format, args...)})
}

func (t *trial) verdict() Verdict {
	if live, needed := t.before.quorum(); live < needed {
		t.refuse(NoQuorum, "the controllers have no majority now: %d of %d are in sync", live, len(t.before.Voters))
	} else if live, needed := t.after.quorum(); live < needed {
		t.refuse(NoQuorum, "the controllers would lose their majority: %d of %d in sync, %d needed", live, len(t.after.Voters), needed)
	} else if t.after.needsLeader() && !t.after.keepsLeader() {
		t.refuse(NoQuorum, "the controllers could not elect another leader, because the active one can't reach %v", t.after.Reach.Unreached)
	}
	for i := range t.after.Partitions {
		t.checkPartition(i)
	}
	return Verdict{Safe: len(t.reasons) == 0, Reasons: t.reasons, Risks: t.risks(), Unchecked: t.unchecked,
		RackRisks: t.after.rackRisks(t.moved), VotersWithoutRack: t.after.VotersWithoutRack()}
}

func (t *trial) checkPartition(i int) {
	c, p := t.after, t.after.Partitions[i]
	was, end := t.before.service(t.before.Partitions[i]), c.settled(p)
	noWrites := func(p Partition, when string) {
		rule := fmt.Sprintf("min.insync.replicas=%d", p.MinISR)
		if c.LacksRack(p) {
			rule += fmt.Sprintf(", highwater.min.insync.racks=%d", c.Racks.Min)
		}
		t.refuseFor(p.ID, NoWrites, "would stop accepting writes%s: in sync %v, %s", when, c.InSync(p), rule)
	}
	switch now := c.service(p); {
	case now < was && now == offline:
		t.refuseFor(p.ID, Offline, "would go offline: no in-sync replica would remain of %v", p.Replicas)
	case now < was && c.service(end) == writable:
		noWrites(p, " until its new replicas have caught up")
	case now < was:
		noWrites(p, "")
	case c.service(end) < was:
		noWrites(end, " when its move ends")
	}
	if t.moved[i] {
		t.checkLastCopies(p)
	}
	switch {
	case !t.moved[i] || !end.Moving():
	case was == offline:
		t.refuseFor(p.ID, Stuck, "has no leader to copy from")
	default:
		t.refuseFor(p.ID, Stuck, "would not finish its move: brokers %v are down or not in sync", c.awaited(end))
	}
}

// checkLastCopies takes a partition to which the step has given another target.
func (t *trial) checkLastCopies(p Partition) {
	for _, id := range without(p.LastCopies, p.Target()) {
		t.refuseFor(p.ID, LastCopy, "would leave broker %d, which has records that remote storage lacks; wait until it has uploaded them again", id)
	}
}

func (t *trial) risks() []Risk {
	c, byNode := t.after, map[kafka.BrokerID]Risk{}
	if c.needsLeader() && c.keepsLeader() {
		byNode[c.Reach.Leader] = Risk{Quorum: true}
	}
	if live, needed := c.quorum(); live == needed {
		for _, v := range c.Voters {
			if v.Live {
				byNode[v.ID] = Risk{Quorum: true}
			}
		}
	}
	for i, p := range c.Partitions {
		states := []Partition{c.settled(p)}
		if p.Moving() && !t.moved[i] { // the failure may come before an earlier move has ended
			states = append(states, p)
		}
		var listed []kafka.BrokerID
		for _, p := range states {
			isr := c.InSync(p)
			for _, id := range without(isr, listed) {
				next := c.serviceWith(p, without(isr, []kafka.BrokerID{id}))
				if next == c.serviceWith(p, isr) {
					continue
				}
				r := byNode[id]
				if next == offline {
					r.Offline = append(r.Offline, p.ID.String())
				} else {
					r.NoWrites = append(r.NoWrites, p.ID.String())
				}
				byNode[id], listed = r, append(listed, id)
			}
		}
	}
	out := []Risk{}
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		r := byNode[id]
		r.Node = id
		out = append(out, r)
	}
	return out
}
