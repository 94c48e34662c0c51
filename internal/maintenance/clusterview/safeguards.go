package clusterview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

func (v *View) mergeSafeguards() {
	v.Racks = kafka.RackRule{Racks: map[kafka.BrokerID]string{}}
	v.ControllerRacks = map[kafka.BrokerID]string{}
	for _, b := range v.Brokers {
		v.Racks.Racks[b.ID] = b.Rack
		maps.Copy(v.ControllerRacks, v.Reports[b.ID].controllerRacks)
		s := v.Reports[b.ID].safeguards
		if n := int(s.Value(safeguard.MinRacksKey).Int); s.On != nil && n > v.Racks.Min {
			v.Safeguards, v.Racks.Min = s, n
		}
	}
	v.LeaderRacks = safeguard.NewLeaderRacks(v.Safeguards.Value(safeguard.LeaderRacksKey).List, v.Racks.Racks)
}

// Preferred returns the replica that a preferred election chooses.
func (v *View) Preferred(p safety.Partition) kafka.BrokerID {
	return v.LeaderRacks.Preferred(p.Replicas, p.ISR)
}

// Notice is a finding about the whole cluster.
type Notice struct {
	Title  string   // without a full stop
	Names  []string // of the partitions or nodes concerned
	Advice string
	// Suspicion means that the setting may be meant as it is. It fails no health check.
	Suspicion bool
}

type notices []Notice

func (all *notices) add(names []string, title, advice string) {
	if len(names) > 0 {
		*all = append(*all, Notice{Title: title, Names: names, Advice: advice})
	}
}

func (all *notices) suspect(names []string, title, advice string) {
	if len(names) > 0 {
		*all = append(*all, Notice{Title: title, Names: names, Advice: advice, Suspicion: true})
	}
}

// SafeguardNotices says where a safeguard is at work, or can't do what it was set for.
func (v *View) SafeguardNotices() []Notice {
	var all notices
	var ignoring, away, empty []string
	s := v.Safeguards
	addRacks := all.suspect
	if v.Racks.Min > 1 { // acknowledged records may then be in one site only
		addRacks = all.add
	}
	addRacks(v.withBrokers(config.SimilarRacks(v.rackNames())), "Racks that differ only in their spelling", config.SimilarRacksAdvice)
	v.noticeIgnoredMinISR(&all)
	v.noticeInvalidUnsynced(&all)
	v.noticeUnmatchedUnsynced(&all)
	if s.On == nil {
		return all
	}
	v.noticePatterns(&all)
	for _, id := range s.Ignoring {
		ignoring = append(ignoring, fmt.Sprint(id))
	}
	all.add(ignoring, "Nodes that ignore "+strings.Join(slices.Sorted(maps.Keys(s.On)), ", "), safeguard.IgnoringAdvice)
	all.add(s.Invalid, "Configs that have no effect, because their values are invalid",
		"Set or delete them with kafka-configs.sh --bootstrap-server … --alter --entity-type brokers --entity-default.")
	if v.Racks.Min > 1 {
		v.noticeRacks(&all)
	}
	existing := slices.Collect(maps.Values(v.Racks.Racks))
	all.add(slices.DeleteFunc(s.Value(safeguard.LeaderRacksKey).List, func(rack string) bool { return slices.Contains(existing, rack) }),
		"Racks of "+safeguard.LeaderRacksKey+" without a broker", "Compare their spelling with broker.rack.")
	for _, p := range v.Partitions {
		for _, id := range p.Replicas {
			if b, _ := v.Broker(id); !b.Live && !slices.Contains(away, fmt.Sprint(id)) {
				away = append(away, fmt.Sprint(id))
			}
		}
	}
	if s.Moves > 0 {
		all.add(away, "Lost brokers that are being replaced", fmt.Sprintf("The controller is moving %s.", Many(s.Moves, "partition")))
	}
	if s.Obstacle != "" {
		all.add(away, "Lost brokers whose replacement waits", s.Obstacle)
	}
	// An incomplete view may lack replicas, whose moves need the broker's rack.
	if s.On[safeguard.ReplaceAfterKey] != "" && v.Incomplete == nil {
		for _, b := range v.Brokers {
			if id := fmt.Sprint(b.ID); !b.Live && !slices.Contains(away, id) {
				empty = append(empty, id)
			}
		}
	}
	all.add(empty, "Brokers that are down and have no replicas", "If one is gone for good, run kafka-cluster.sh unregister --bootstrap-server … --id ID.")
	return all
}

func (v *View) noticeRacks(all *notices) {
	var rackless, stopped, narrow []string
	for _, b := range v.Brokers {
		if b.Rack == "" {
			rackless = append(rackless, fmt.Sprint(b.ID))
		}
	}
	inSync := v.Racks.Min
	for _, p := range v.Partitions {
		if isr := v.InSync(p); len(isr) > 0 && v.LacksRack(p) {
			stopped, inSync = append(stopped, p.ID.String()), min(inSync, len(v.Racks.Covered(p.Adding, isr)))
		}
		if len(v.Racks.Covered(p.Adding, p.Replicas)) < v.Racks.Min {
			narrow = append(narrow, p.ID.String())
		}
	}
	rule := fmt.Sprintf("%s=%d", safeguard.MinRacksKey, v.Racks.Min)
	all.add(stopped, "In sync in too few racks for "+rule, fmt.Sprintf("Start the brokers of the missing rack. Or let writes go on without a copy in that rack: "+
		"kafka-configs.sh --bootstrap-server … --alter --entity-type brokers --entity-default --add-config %s=%d", safeguard.MinRacksKey, max(inSync, 1)))
	all.add(narrow, "Replicas in fewer racks than "+rule, "These partitions accept writes, but the setting doesn't protect them. Give them replicas in more racks with kafka-reassign-partitions.sh.")
	all.add(rackless, "Brokers without broker.rack", "They don't count for "+rule+". Set it, and restart them.")
}

func (v *View) noticePatterns(all *notices) {
	if v.Incomplete != nil { // the topics that match may be missing from the view
		return
	}
	var topics []string
	for _, p := range v.Partitions {
		topics = append(topics, p.ID.Topic)
	}
	patterns := v.Safeguards.Value(safeguard.ProtectedTopicsKey).List
	all.suspect(undelete.Unmatched(patterns, slices.Compact(topics)), "Patterns of "+safeguard.ProtectedTopicsKey+" that match no topic", undelete.UnmatchedAdvice)
}

// RackLines lists the racks with their brokers, if commits depend on them.
func (v *View) RackLines() []string {
	if v.Racks.Min <= 1 {
		return nil
	}
	return v.withBrokers(v.rackNames())
}

func (v *View) rackNames() []string {
	racks := slices.Compact(slices.Sorted(maps.Values(v.Racks.Racks)))
	return slices.DeleteFunc(racks, func(rack string) bool { return rack == "" })
}

func (v *View) withBrokers(racks []string) (lines []string) {
	all := slices.Sorted(maps.Keys(v.Racks.Racks))
	for _, rack := range racks {
		ids := slices.DeleteFunc(slices.Clone(all), func(id kafka.BrokerID) bool { return v.Racks.Racks[id] != rack })
		lines = append(lines, fmt.Sprintf("%q on brokers %v", rack, ids))
	}
	return lines
}

// UnknownDefaults names the mistyped keys of our own among the cluster's dynamic defaults. As in
// Kafka, those may have any name.
func (s Reader) UnknownDefaults() []Notice {
	var names []string
	for _, c := range s.defaults() {
		if config.UnknownOwnKey(c.Name) {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	var all notices
	all.suspect(names, "Configs that have no effect, because their keys are unknown", "Look up the keys with highwater docs reference/config. "+
		"Delete the wrong ones with kafka-configs.sh --bootstrap-server … --alter --entity-type brokers --entity-default --delete-config KEY.")
	return all
}
