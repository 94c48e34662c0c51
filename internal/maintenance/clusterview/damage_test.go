package clusterview

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/partition/repair"
)

func TestAdviceFitsReason(t *testing.T) {
	f := func(why string, allRun bool, want string) {
		t.Helper()
		tp := kafka.TopicPartition{Topic: "t"}
		x := Diagnosis{View: &View{Cluster: safety.Cluster{
			Brokers:    []safety.Broker{{ID: 1, Live: true}, {ID: 2, Live: allRun}},
			Partitions: []safety.Partition{{ID: tp, Leader: 1, Replicas: []kafka.BrokerID{1, 2}}},
		}}}
		if got := x.wayOut(Damage{tp, repair.Finding{Missing: true, Why: why}}); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	f("no space left on device", true, "Enlarge the disk")
	f("no space left on device", false, "Enlarge the disk")
	f("broker 2: it is not running", false, "Start all brokers")
	f("broker 2 has not committed offset 7", true, "keeps trying")
}
