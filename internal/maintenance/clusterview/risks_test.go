package clusterview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

func TestRisks(t *testing.T) {
	type ids = []kafka.BrokerID
	f := func(want string, change func(*View, *safety.Partition)) {
		t.Helper()
		v := &View{Configs: map[string]map[string]string{"t": {uncleanKey: "false"}}}
		v.Brokers, v.Voters = []safety.Broker{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}, []safety.Voter{{ID: 1}, {ID: 2}, {ID: 3}}
		v.Racks.Racks = map[kafka.BrokerID]string{1: "a", 2: "a", 3: "b", 4: "a"}
		p := safety.Partition{ID: kafka.TopicPartition{Topic: "t"}, Replicas: ids{1, 2, 3}, MinISR: 2}
		change(v, &p)
		v.Partitions = []safety.Partition{p, p}
		got := ""
		for _, n := range v.Risks() {
			got += fmt.Sprint(n.Title, n.Names)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("", func(*View, *safety.Partition) {})
	f("", func(_ *View, p *safety.Partition) { p.MinISR = 0 }) // unknown
	f("", func(v *View, p *safety.Partition) {
		v.Brokers, v.Voters, p.Replicas = v.Brokers[:1], v.Voters[:1], ids{1}
	})
	f("Topics with one replica[t]", func(_ *View, p *safety.Partition) { p.Replicas = ids{1} })
	f("Topics with one replica[t]", func(_ *View, p *safety.Partition) { p.Replicas, p.Adding, p.Removing = ids{1, 3}, ids{3}, ids{1} })
	f("Topics that allow unclean elections[t]", func(v *View, _ *safety.Partition) { v.Configs["t"][uncleanKey] = "true" })
	f("Topics with min.insync.replicas=1[t]", func(_ *View, p *safety.Partition) { p.MinISR = 1 })
	f("Topics that need all of their replicas for min.insync.replicas[t]", func(_ *View, p *safety.Partition) { p.MinISR = 3 })
	f("Topics with all replicas of a partition in one rack[t]", func(_ *View, p *safety.Partition) { p.Replicas = ids{1, 2, 4} })
	f("Controllers that the quorum can't do without[1 2]", func(v *View, _ *safety.Partition) { v.Voters = v.Voters[:2] })
}

func TestRackRisks(t *testing.T) {
	type racks = map[kafka.BrokerID]string
	f := func(want string, controllers racks, replicas ...kafka.BrokerID) {
		t.Helper()
		v := &View{}
		v.Brokers = []safety.Broker{{ID: 1, Rack: "a"}, {ID: 2, Rack: "b"}, {ID: 3, Rack: "c"}, {ID: 4, Rack: "a"}}
		v.Voters, v.ControllerRacks = []safety.Voter{{ID: 1}, {ID: 8}, {ID: 9}}, controllers
		v.Partitions = []safety.Partition{{ID: kafka.TopicPartition{Topic: "t"}, Replicas: replicas, MinISR: 2}}
		var got []string
		for _, n := range v.Risks() {
			got = append(got, fmt.Sprint(n.Title, n.Names))
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	spread := racks{8: "b", 9: "d"}
	f("", spread, 1, 2, 3)
	f(`Partitions that would stop accepting writes without rack "a"[t-0]`, spread, 1, 2, 4)
	f("Topics that need all of their replicas for min.insync.replicas[t]", spread, 1, 2)
	f(`Controllers in rack "a", which the quorum can't do without[1 8]`, racks{8: "a", 9: "b"}, 1, 2, 3)
	f("Controllers whose rack is unknown[8 9]", nil, 1, 2, 3)
}
