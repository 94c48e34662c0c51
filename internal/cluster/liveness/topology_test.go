package liveness

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

func TestTopology(t *testing.T) {
	var topology Topology
	d, old := metadatatest.NewDelta(t), metadata.Empty()
	f := func(want string, records ...schema.Record) {
		t.Helper()
		metadatatest.Replay(t, d, records...)
		image, changes := d.Apply()
		brokers, _ := topology.Apply(old, image, changes)
		got := ""
		for _, b := range brokers {
			got += fmt.Sprint(b.Leaders, b.Silence.Milliseconds(), ";")
		}
		old = image
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	lead := func(partition, leader int32) schema.Record {
		r := schema.NewPartitionChangeRecord()
		r.TopicID, r.PartitionID, r.Leader = metadatatest.TopicID(1), partition, leader
		return r
	}
	f("[] 0;[] 0;[] 0;")
	f("[1] 0;[1] 0;[] 0;", metadatatest.Topic(1, "a"), metadatatest.Partition(1, 0, 1, 2))
	f("", metadatatest.Partition(1, 1, 1, 2))
	f("", lead(1, 1))
	f("[1 2] 0;[1 2] 0;[] 0;", lead(1, 2))
	f("[2] 0;[2] 0;[] 0;", lead(0, -1))
	f("[3] 0;[] 0;[3] 0;", &schema.RemoveTopicRecord{TopicID: metadatatest.TopicID(1)}, metadatatest.Topic(2, "a"), metadatatest.Partition(2, 0, 3, 1))

	var req kmsg.BrokerRegistrationRequest
	AnnounceDetection(&req, silence, 1)
	r := schema.NewRegisterBrokerRecord()
	r.BrokerID, r.BrokerEpoch = 2, 200
	r.Features = []schema.RegisterBrokerRecordBrokerFeature{{Name: req.Features[0].Name, MaxSupportedVersion: req.Features[0].MaxSupportedVersion}}
	f("[3] 0;[] 1250;[3] 0;", r)
}

// A Topology that has followed the changes equals one that reads all partitions.
func TestTopologyEqualsScan(t *testing.T) {
	var topology Topology
	var got []Broker
	random, d, old := rand.New(rand.NewPCG(1, 2)), metadatatest.NewDelta(t), metadata.Empty()
	numbers := []int32{0, 63, 64, 200}
	metadatatest.Replay(t, d, metadatatest.Topic(1, "a"))
	for step := range 1000 {
		for range random.IntN(4) {
			number, one, other := numbers[random.IntN(len(numbers))], 1+random.Int32N(3), 1+random.Int32N(3)
			r := schema.NewPartitionChangeRecord()
			r.TopicID, r.PartitionID = metadatatest.TopicID(1), number
			switch kind := random.IntN(5); {
			case !d.Image().Topic("a").Has(number):
				metadatatest.Replay(t, d, metadatatest.Partition(1, number, one))
				continue
			case kind == 0:
				r.Leader = one
			case kind == 1:
				r.Replicas, r.Directories = []int32{one, other}, make([]kafka.DirectoryID, 2)
			case kind == 2:
				r.Leader = -1
			default:
				r.ISR = []int32{one}
			}
			if random.IntN(2) == 0 {
				metadatatest.Replay(t, d, schema.NewBeginTransactionRecord(), r, &schema.EndTransactionRecord{})
			} else {
				metadatatest.Replay(t, d, r)
			}
		}
		image, changes := d.Apply()
		if step%3 == 0 {
			changes = metadata.Diff(old, image)
		}
		if brokers, changed := topology.Apply(old, image, changes); changed {
			got = brokers
		}
		want, _ := new(Topology).Apply(metadata.Empty(), image, metadata.Diff(metadata.Empty(), image))
		old = image
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d: got %v, want %v", step, got, want)
		}
	}
}
