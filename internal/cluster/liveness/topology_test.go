package liveness

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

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
