package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// state is a clusterview.State as a number. More is worse.
type state int

const (
	healthy state = iota
	copying
	underReplicated
	unknown
	refusingWrites
	offline
)

var states = []clusterview.State{clusterview.Healthy, clusterview.Copying, clusterview.UnderReplicated, clusterview.Unknown, clusterview.RefusingWrites, clusterview.Offline}

// advice says what a state means for clients, and what to do.
var advice = map[state]string{
	copying:         "The move ends by itself when the new replicas have caught up. Their brokers must be running.",
	underReplicated: "Clients are not affected yet, but there are fewer copies. Repair or start the brokers named here.",
	unknown:         "The brokers can only repeat what they have last heard from a controller. Writes with acks=all wait if a replica is cut off. Bring the majority back first.",
	refusingWrites: "Too few replicas are in sync, so producers get NOT_ENOUGH_REPLICAS or time out, and consumers see no new records. " +
		"Repair or start the brokers named here. A lower min.insync.replicas also helps, but keeps new records on fewer nodes.",
	offline: "First start the brokers named here. A broker with a failed directory needs a working disk, and then highwater revive-dir or a restart. " + clusterview.OfflineAdvice,
}

// problem is one answer to what is wrong.
type problem struct {
	Harms      bool     `json:"harms"` // clients are affected
	State      state    `json:"state"` // of the partitions that it is about, or healthy
	Title      string   `json:"title"`
	Partitions string   `json:"partitions"`
	Causes     []string `json:"causes"`
	Advice     string   `json:"advice"`
}

// diagnosis is doctor's examination. Its partitions are as clients feel them: see View.Served.
type diagnosis struct {
	*clusterview.View
	findings []clusterview.Finding
	states   []state // of Partitions
	outdated bool    // see clusterview.Diagnosis.Outdated
	noQuorum error
	recovery []string // what a recovered quorum waits for
}

// diagnose takes over the view of x, and changes it.
func diagnose(k *connection, x *clusterview.Diagnosis) *diagnosis {
	v := x.View
	d := &diagnosis{View: v, findings: x.Findings(clusterview.FirstFew), outdated: x.Outdated()}
	if d.outdated {
		d.noQuorum = cmp.Or(x.NoQuorum, errors.New("find a controller that a majority follows"))
	}
	if slices.ContainsFunc(x.Partitions, func(p safety.Partition) bool { return p.Leader == kafka.NoBroker }) {
		d.recovery = k.Recovery()
	}
	for i, p := range v.Partitions {
		d.states = append(d.states, state(slices.Index(states, x.State(p))))
		v.Partitions[i] = v.Served(p)
	}
	for i, b := range v.Brokers {
		v.Brokers[i].Live = b.Live && v.Reports[b.ID].Err == nil
	}
	return d
}

func (d *diagnosis) state(p safety.Partition) state {
	return d.states[d.Index[clusterview.KeyOf(p.ID)]]
}

// layout returns the brokers that have answered, and all leaders.
func (d *diagnosis) layout(k *connection) *layout {
	l := &layout{connection: k, links: map[int32]*kgo.Broker{}, leaders: map[kafka.TopicPartition]int32{}}
	for _, b := range d.Brokers {
		if !b.Live {
			continue
		}
		// The report's link may belong to another page.
		if link, err := k.LinkTo(d.Reports[b.ID].Addr); err == nil {
			l.links[int32(b.ID)] = link
		}
	}
	for _, p := range d.Partitions {
		l.leaders[clusterview.KeyOf(p.ID)] = int32(p.Leader)
	}
	return l
}

// mostTopics is the number of topics for which a problem gives an example.
const mostTopics = 4

// mostLosses is the number of losses that a problem names.
const mostLosses = 10

// problems lists what is wrong, the worst first.
func (d *diagnosis) problems() []problem {
	all := []problem{}
	if d.noQuorum != nil {
		all = append(all, problem{Harms: true, Title: "No active controller answers", Causes: []string{fmt.Sprintf("The console could not %v.", d.noQuorum)},
			Advice: "Without a majority of the controllers, no leader is elected and no ISR changes. Start the controllers that are down, and check the network between them. " +
				"If most of them are lost for good, see highwater quorum-recover --help."})
	}
	explained := map[kafka.BrokerID]bool{}
	var ownFirst []safety.Partition
	for _, p := range d.Partitions {
		if d.state(p) != healthy {
			ownFirst = append(ownFirst, p)
		}
	}
	slices.SortStableFunc(ownFirst, func(a, b safety.Partition) int { return first(!internal(a.ID), !internal(b.ID)) })
	for s := offline; s > healthy; s-- {
		var names, causes []string
		topic := ""
		blamed := map[kafka.BrokerID]bool{}
		for _, p := range ownFirst {
			if d.state(p) != s {
				continue
			}
			names = append(names, p.ID.String())
			if s == refusingWrites && p.ID.Topic != topic && len(causes) < mostTopics {
				topic, causes = p.ID.Topic, append(causes, d.shortage(p))
			}
			for _, id := range d.OutOfSync(p) {
				blamed[id] = s != unknown || !d.outdated // a lost majority is no broker's fault
			}
		}
		for _, f := range d.findings {
			if blamed[f.Broker] {
				explained[f.Broker], causes = true, append(causes, findingText(f))
			}
		}
		if len(names) > 0 {
			all = append(all, problem{s >= refusingWrites, s, fmt.Sprintf("%s: %s", states[s], clusterview.Many(len(names), "partition")), clusterview.FirstFew(names), list(causes), d.advice(s)})
		}
	}
	if lines := d.LossLines(); len(lines) > 0 {
		if more := len(lines) - mostLosses; more > 0 {
			lines = append(lines[:mostLosses], fmt.Sprintf("highwater doctor --verbose lists %d more.", more))
		}
		all = append(all, problem{Title: clusterview.LossTitle, Causes: lines, Advice: clusterview.LossAdvice})
	}
	for _, f := range d.findings {
		if !explained[f.Broker] {
			all = append(all, problem{Title: fmt.Sprintf("Broker %d needs attention", f.Broker), Causes: f.Lines})
		}
	}
	for _, n := range slices.Concat(d.QuorumNotices(), d.SafeguardNotices(), d.TierNotices()) {
		if n.Suspicion { // a sound cluster must be able to show no problem
			continue
		}
		all = append(all, problem{Title: n.Title, Causes: []string{clusterview.FirstFew(n.Names)}, Advice: n.Advice})
	}
	for _, v := range d.Voters {
		if !v.Live {
			all = append(all, problem{Title: fmt.Sprintf("Controller %d is not in sync with the active controller %d", v.ID, d.Quorum.LeaderID), Causes: []string{},
				Advice: "The quorum survives fewer failures until it is back. Start it, or look at its log."})
		}
	}
	return all
}

// advice says what to do about the partitions in a state. It suggests an unclean election only if
// nothing else may help.
func (d *diagnosis) advice(s state) string {
	switch {
	case s == refusingWrites && d.outdated:
		return "Producers get NOT_ENOUGH_REPLICAS or time out, and consumers see no new records. Start the brokers named here, and the controllers."
	case s == unknown && !d.outdated:
		return "The controller still counts on the brokers named here. If they have failed, it soon notices. If this stays, check the network from here to them."
	case s != offline:
	case len(d.recovery) > 0:
		return strings.Join(d.recovery, " ")
	case d.noQuorum != nil:
		return "Only an active controller can elect another leader. Start the brokers named here, and the controllers."
	}
	return advice[s]
}

// size returns the bytes of a partition's largest replica, or -1 if no broker has told them.
func (d *diagnosis) size(p safety.Partition) int64 {
	most := int64(-1)
	for _, id := range p.Replicas {
		if r := d.Reports[id]; r != nil {
			if n, told := r.Sizes[clusterview.KeyOf(p.ID)]; told {
				most = max(most, n)
			}
		}
	}
	return most
}

func internal(p kafka.TopicPartition) bool { return strings.HasPrefix(p.Topic, "__") }

// shortage says why a partition refuses writes.
func (d *diagnosis) shortage(p safety.Partition) string {
	if n := len(d.InSync(p)); n < p.Required() {
		return fmt.Sprintf("%s has %d of %d replicas in sync, but min.insync.replicas is %d.", p.ID, n, len(p.Replicas), p.MinISR)
	}
	if d.LacksRack(p) {
		return fmt.Sprintf("%s is in sync in the racks %v, but highwater.min.insync.racks is %d.", p.ID, d.Racks.Covered(p.Adding, d.InSync(p)), d.Racks.Min)
	}
	return fmt.Sprintf("%s waits for a replica that doesn't answer. Only an active controller can take it out of the ISR.", p.ID)
}

func findingText(f clusterview.Finding) string {
	s := fmt.Sprintf("Broker %d:", f.Broker)
	for _, line := range f.Lines {
		s += " " + line
	}
	return s
}
