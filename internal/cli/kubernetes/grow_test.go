package kubernetes

import (
	"fmt"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

func TestGrowth(t *testing.T) {
	grow := func(allTopics bool) *world {
		w := newWorld(t, 1)
		w.addTopic("__transaction_state", 1, 0)
		w.addTopic("orders", 1, 0)
		w.job("finish", "", "minISR =1")
		w.want(3)
		w.goal.AllTopics = allTopics
		w.job("check", "", "")
		w.outdate()
		w.addNode(1)
		w.addNode(2)
		return w
	}
	const begin, minISR = "add voter 1; add voter 2; move __transaction_state [0 1 2]; ", "minISR __transaction_state=2; minISR =2"
	grow(false).job("finish", "orders-0 would go offline", begin+minISR)
	w := grow(true)
	w.job("finish", "", begin+"move orders [0 1 2]; "+minISR+"; restart k-0; leaders 0")

	// From now on, one replica is the user's choice.
	w.addTopic("scratch", 1, 0)
	w.want(4)
	w.addNode(3)
	w.job("finish", "", "")
}

func TestCatalogHasTheClustersReplicas(t *testing.T) {
	for enabled, want := range map[any]string{true: "21", "true": "21", nil: ""} {
		p := (&release{Replicas: 2, Config: map[string]any{"remote.log.storage.system.enable": enabled}}).settings()
		if got := p[catalog.ReplicationFactorKey] + p[catalog.MinISRKey]; got != want {
			t.Errorf("%v: got %q, want %q", enabled, got, want)
		}
	}
}

func TestMoreReplicas(t *testing.T) {
	var c safety.Cluster
	for i, rack := range []string{"a", "a", "b", "b", "c"} {
		c.Brokers = append(c.Brokers, safety.Broker{ID: kafka.BrokerID(i), Rack: rack, Live: true})
	}
	for i := range int32(8) {
		c.Partitions = append(c.Partitions, safety.Partition{ID: kafka.TopicPartition{Topic: "t", Partition: i}, Replicas: []kafka.BrokerID{0}})
	}
	var replicas, leaders [5]int
	for _, m := range moreReplicas(&c, func(balance.Partition) int { return 3 }) {
		leaders[m.Replicas[0]]++
		for _, id := range m.Replicas {
			replicas[id]++
		}
	}
	if fmt.Sprint(replicas) != "[8 0 4 4 8]" || slices.Max(leaders[:]) != 2 {
		t.Errorf("the brokers have %v replicas and %v leaders", replicas, leaders)
	}
}
