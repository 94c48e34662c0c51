package safety

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestMoveIntoTooFewRacksIsNamed(t *testing.T) {
	on := []kafka.BrokerID{1, 3}
	c := &Cluster{
		Partitions: []Partition{{Leader: 1, Replicas: on, ISR: on}},
		Racks:      kafka.RackRule{Min: 2, Racks: map[kafka.BrokerID]string{1: "a", 2: "a", 3: "b", 4: "b"}},
	}
	for id := range kafka.BrokerID(5) {
		c.Brokers = append(c.Brokers, Broker{ID: id + 1, Live: true})
	}
	for to, want := range map[kafka.BrokerID]int{2: 1, 4: 0, 5: 1} {
		if v := Reassign(c, []Move{{Replicas: []kafka.BrokerID{1, to}}}); len(v.Unchecked) != want {
			t.Errorf("to broker %d: got %q, want %d notes", to, v.Unchecked, want)
		}
	}
}
