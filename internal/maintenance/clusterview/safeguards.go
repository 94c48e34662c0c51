package clusterview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

func (v *View) mergeSafeguards() {
	v.Racks = kafka.RackRule{Racks: map[kafka.BrokerID]string{}}
	for _, b := range v.Brokers {
		v.Racks.Racks[b.ID] = b.Rack
		s := v.Reports[b.ID].safeguards
		if n := int(s.Value(safeguard.MinRacksKey).Int); s.On != nil && n > v.Racks.Min {
			v.Safeguards, v.Racks.Min = s, n
		}
	}
}

// Notice is a finding about the whole cluster.
type Notice struct {
	Title  string   // without a full stop
	Names  []string // of the partitions or nodes concerned
	Advice string
}

// SafeguardNotices says where a safeguard stops writes, or can't do what it was set for.
func (v *View) SafeguardNotices() (all []Notice) {
	add := func(names []string, title, advice string) {
		if names != nil {
			all = append(all, Notice{title, names, advice})
		}
	}
	var ignoring, rackless, stopped, narrow []string
	for _, id := range v.Safeguards.Ignoring {
		ignoring = append(ignoring, fmt.Sprint(id))
	}
	add(ignoring, "Nodes that ignore "+strings.Join(slices.Sorted(maps.Keys(v.Safeguards.On)), ", "), safeguard.IgnoringAdvice)
	if v.Racks.Min <= 1 {
		return all
	}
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
	add(stopped, "In sync in too few racks for "+rule, fmt.Sprintf("Bring the other rack back. Or go on without its copies: "+
		"kafka-configs.sh --bootstrap-server … --alter --entity-type brokers --entity-default --add-config %s=%d", safeguard.MinRacksKey, max(inSync, 1)))
	add(narrow, "Replicas in fewer racks than "+rule, "They take writes with the racks that they have. Give them replicas in more racks with kafka-reassign-partitions.sh.")
	add(rackless, "Brokers without broker.rack", "They don't count for "+rule+". Set it, and restart them.")
	return all
}
