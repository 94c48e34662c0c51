package controller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

func TestPlacementAvoidsNearlyFullBrokers(t *testing.T) {
	const partitions = 60
	// racks has a letter for each broker from 1 on, or a blank.
	f := func(racks string, factor int16, wantRacks, wantOnFirst int, full ...int32) {
		t.Helper()
		k := newCluster(t, bootstrap(metadata.LatestProductionVersion))
		for i, rack := range racks {
			id := int32(i + 1)
			k.register(id, 1, func(r *kmsg.BrokerRegistrationRequest) {
				if rack != ' ' {
					r.Rack = new(string(rack))
				}
			})
			for _, isFull := range []bool{true, slices.Contains(full, id)} { // only the last one counts
				k.heartbeat(id, func(r *kmsg.BrokerHeartbeatRequest) { extension.NearlyFull.SetIf(&r.UnknownTags, isFull) })
			}
		}
		name := fmt.Sprintf("%q with %v full", racks, full)
		if r := k.create("t", partitions, factor); r.ErrorCode != 0 {
			t.Fatalf("%s: %+v", name, r)
		}
		onFirst := 0
		for n := range int32(partitions) {
			replicas := k.partition("t", n).Replicas
			brokers, used := map[kafka.BrokerID]bool{}, map[byte]bool{}
			for _, id := range replicas {
				brokers[id], used[racks[id-1]] = true, true
			}
			if len(brokers) != int(factor) || len(used) != wantRacks {
				t.Fatalf("%s: replicas %v", name, replicas)
			}
			if brokers[1] {
				onFirst++
			}
		}
		if onFirst != wantOnFirst {
			t.Errorf("%s: broker 1 has %d replicas, want %d", name, onFirst, wantOnFirst)
		}
	}
	f("    ", 3, 1, 45)
	f("    ", 3, 1, 0, 1)
	f("    ", 3, 1, 45, 1, 2, 3, 4)
	f("   ", 3, 1, partitions, 1)
	f("abca", 3, 3, 0, 1)
	f("abcd", 3, 3, 0, 1)
	f("abcb", 3, 3, partitions, 1)
	f("abcb", 1, 1, 0, 1, 2)
}
