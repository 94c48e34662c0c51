package clusterview

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

const uncleanKey = "unclean.leader.election.enable"

// Risks lists the settings with which one failure can lose records or stop writes. They may be
// meant as they are. A single broker has no choice, so it gets no list.
func (v *View) Risks() []Notice {
	if len(v.Brokers) < 2 {
		return nil
	}
	const alter = "kafka-configs.sh --bootstrap-server … --alter --topic TOPIC --add-config "
	var all notices
	all.suspect(v.topicsWhere(func(p safety.Partition) bool { return len(p.Target()) == 1 }),
		"Topics with one replica",
		"They are offline while their broker is down, and lost with its disk. To add replicas: highwater balance --topic TOPIC --replication-factor 3")
	all.suspect(v.topicsWhere(func(p safety.Partition) bool {
		return len(p.Target()) > 1 && v.Configs[p.ID.Topic][uncleanKey] == "true"
	}),
		"Topics that allow unclean elections",
		"A replica that lacks acknowledged records may become the leader. To wait for a complete one instead: "+alter+uncleanKey+"=false")
	all.suspect(v.topicsWhere(func(p safety.Partition) bool { return len(p.Target()) > 2 && p.MinISR == 1 }),
		"Topics with min.insync.replicas=1",
		"While followers lag, a record is acknowledged with one copy, even with acks=all. Once highwater safe min-isr 2 agrees: "+alter+"min.insync.replicas=2")
	all.suspect(v.topicsWhere(func(p safety.Partition) bool { return len(p.Target()) > 1 && p.MinISR >= len(p.Target()) }),
		"Topics that need all of their replicas for min.insync.replicas",
		"Writes with acks=all stop while one of their brokers is down. To add a replica: highwater balance --topic TOPIC --replication-factor N")
	all.suspect(v.topicsInOneRack(),
		"Topics with all replicas of a partition in one rack",
		"They are offline while that rack is down. highwater balance spreads them over the racks.")
	if len(v.Voters) < 3 {
		var ids []string
		for _, voter := range v.Voters {
			ids = append(ids, fmt.Sprint(voter.ID))
		}
		all.suspect(ids, "Controllers that the quorum can't do without", "No leader is elected while one of them is down. Run three controllers.")
	}
	v.noticeRackRisks(&all)
	return append(all, v.durabilityRisks()...)
}

// noticeRackRisks tries the loss of each rack while all nodes are well. It leaves out what another
// risk names, and the writes that highwater.min.insync.racks is meant to stop.
func (v *View) noticeRackRisks(all *notices) {
	if len(v.AllRacks()) < 2 {
		return
	}
	well := safety.Cluster{ControllerRacks: v.ControllerRacks}
	for _, b := range v.Brokers {
		well.Brokers = append(well.Brokers, safety.Broker{ID: b.ID, Rack: b.Rack, Live: true})
	}
	if len(v.Voters) >= 3 {
		for _, voter := range v.Voters {
			well.Voters = append(well.Voters, safety.Voter{ID: voter.ID, Live: true})
		}
	}
	for _, p := range v.Partitions {
		if target := p.Target(); p.MinISR < len(target) {
			well.Partitions = append(well.Partitions, safety.Partition{ID: p.ID, Leader: target[0], Replicas: target, ISR: target, MinISR: p.MinISR})
		}
	}
	for _, r := range well.RackRisks() {
		all.suspect(r.NoWrites, fmt.Sprintf("Partitions that would stop accepting writes without rack %q", r.Rack),
			"Too many of their replicas are in it. highwater balance spreads them, if there are enough racks with brokers.")
		if r.Quorum {
			voters := slices.DeleteFunc(r.Nodes, func(id kafka.BrokerID) bool { return !v.Votes(id) })
			all.suspect(idTexts(voters), fmt.Sprintf("Controllers in rack %q, which the quorum can't do without", r.Rack),
				"No leader is elected while that rack is down. Run the controllers in three racks.")
		}
	}
	all.suspect(idTexts(well.VotersWithoutRack()), "Controllers whose rack is unknown",
		"The loss of one rack may take their majority. Set broker.rack in their files, and restart them.")
}

func idTexts(ids []kafka.BrokerID) (texts []string) {
	for _, id := range ids {
		texts = append(texts, fmt.Sprint(id))
	}
	return texts
}

// topicsWhere returns the sorted names of the topics in which a partition meets a condition.
func (v *View) topicsWhere(meets func(safety.Partition) bool) (names []string) {
	for _, p := range v.Partitions {
		if meets(p) {
			names = append(names, p.ID.Topic)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (v *View) topicsInOneRack() []string {
	// With a rule for racks, SafeguardNotices names these partitions.
	if len(v.rackNames()) < 2 || v.Racks.Min > 1 {
		return nil
	}
	return v.topicsWhere(func(p safety.Partition) bool {
		replicas := p.Target()
		if len(replicas) < 2 {
			return false
		}
		rack := v.Racks.Racks[replicas[0]]
		return rack != "" && !slices.ContainsFunc(replicas, func(id kafka.BrokerID) bool { return v.Racks.Racks[id] != rack })
	})
}
