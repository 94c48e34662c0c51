package safety

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func randomRacks(r *rand.Rand, brokers, partitions int) *Cluster {
	c := &Cluster{ControllerRacks: map[kafka.BrokerID]string{}, Racks: kafka.RackRule{Min: 1 + r.IntN(2), Racks: map[kafka.BrokerID]string{}}}
	rack := func() string { return []string{"a", "b", "c", ""}[r.IntN(4)] }
	for id := range kafka.BrokerID(brokers) {
		c.Racks.Racks[id] = rack()
		c.Brokers = append(c.Brokers, Broker{ID: id, Rack: c.Racks.Racks[id], Live: r.IntN(8) > 0})
	}
	for _, id := range []kafka.BrokerID{0, 101, 102} {
		c.Voters = append(c.Voters, Voter{ID: id, Live: true})
	}
	c.ControllerRacks[101], c.ControllerRacks[102] = rack(), rack()
	for n := range int32(partitions) {
		p := Partition{ID: kafka.TopicPartition{Topic: "t", Partition: n}, MinISR: 1 + r.IntN(2), NextMinISR: r.IntN(3)}
		for _, id := range r.Perm(brokers)[:1+r.IntN(4)] {
			p.Replicas = append(p.Replicas, kafka.BrokerID(id))
		}
		p.ISR, p.Leader = p.Replicas[:1+r.IntN(len(p.Replicas))], kafka.NoBroker
		if live := c.live(p.ISR); len(live) > 0 {
			p.Leader = live[0]
		}
		c.Partitions = append(c.Partitions, p)
	}
	return c
}

// A rack's risk must be what Stop says about its nodes.
func TestRackRisksAgreeWithStop(t *testing.T) {
	found := 0
	for seed := range uint64(300) {
		c := randomRacks(rand.New(rand.NewPCG(seed, 0)), 6, 8)
		var want []RackRisk
		for _, rack := range c.AllRacks() {
			v := StopRacks(c, []string{rack})
			risk := RackRisk{Rack: rack, Nodes: c.NodesIn(rack), Quorum: v.Has(NoQuorum)}
			for _, r := range v.Reasons {
				switch r.Kind {
				case Offline:
					risk.Offline = append(risk.Offline, r.Partition)
				case NoWrites:
					risk.NoWrites = append(risk.NoWrites, r.Partition)
				}
			}
			if !v.Safe && len(c.AllRacks()) > 1 {
				want = append(want, risk)
			}
		}
		found += len(want)
		if v := Stop(c); !v.Safe || fmt.Sprint(v.RackRisks) != fmt.Sprint(want) {
			t.Fatalf("seed %d: %+v\nwant %+v", seed, v, want)
		}
	}
	if found == 0 {
		t.Error("no cluster had a risk")
	}
}

func TestRacksAfterMove(t *testing.T) {
	type ids = []kafka.BrokerID
	a := kafka.TopicPartition{Topic: "a"}
	c := &Cluster{
		Brokers:    []Broker{{ID: 1, Rack: "x", Live: true}, {ID: 2, Rack: "y", Live: true}, {ID: 3, Rack: "z", Live: true}, {ID: 4, Rack: "x", Live: true}},
		Voters:     []Voter{{9, true}},
		Partitions: []Partition{{ID: a, Leader: 1, Replicas: ids{1, 2, 3}, ISR: ids{1, 2, 3}, MinISR: 2}},
	}
	f := func(v Verdict, want string) {
		t.Helper()
		if got := fmt.Sprint(v.Safe, v.RackRisks, v.VotersWithoutRack, v.Reasons, v.Unchecked); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(Stop(c), "true [] [9] [] []")
	f(Reassign(c, []Move{{Partition: a, Replicas: ids{1, 2, 4}}}), "true [{x [1 4] false [] [a-0]}] [9]")
	f(StopRacks(c, []string{"x"}), "[] [nodes [9] have no known rack")
	f(StopRacks(c, []string{"x"}, 2), "a-0 would stop accepting writes")
	f(StopRacks(c, []string{"X"}), `the racks are ["x" "y" "z"]`)
	f(StopRacks(c, []string{""}), "invalid")
}

func TestAcceptOutage(t *testing.T) {
	outages := []Reason{{Kind: Offline, Partition: "a-1-0"}, {Kind: NoWrites, Partition: "a-1-12"}}
	f := func(others ...Reason) {
		t.Helper()
		rest, accepted := Verdict{Reasons: slices.Concat(outages, others)}.AcceptOutage([]string{"a-1", ""})
		if !slices.Equal(accepted, outages) || !slices.Equal(rest.Reasons, others) || rest.Safe != (others == nil) {
			t.Errorf("%+v, accepted %+v", rest, accepted)
		}
	}
	f()
	f(Reason{Kind: Offline, Partition: "a-1"})
	f(Reason{Kind: NoQuorum}, Reason{Kind: Stuck, Partition: "a-1-0"}, Reason{Kind: LastCopy, Partition: "a-1-0"})
}

func BenchmarkRackRisks(b *testing.B) {
	c := randomRacks(rand.New(rand.NewPCG(1, 0)), 50, 200_000)
	b.ReportAllocs()
	for b.Loop() {
		c.RackRisks()
	}
}
