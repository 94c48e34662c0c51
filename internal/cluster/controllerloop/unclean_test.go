package controllerloop

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

func TestAwayReplicas(t *testing.T) {
	d := metadatatest.NewDelta(t)
	for id, fenced := range []bool{false, false, true} {
		b := schema.NewRegisterBrokerRecord()
		b.BrokerID, b.Fenced = int32(id), fenced
		metadatatest.Replay(t, d, b)
	}
	metadatatest.Replay(t, d, metadatatest.Topic(1, "t"), metadatatest.Partition(1, 0, 0), metadatatest.Partition(1, 1, 0, 1), metadatatest.Partition(1, 2, 0, 1, 2, 9))
	image, _ := d.Apply()
	for partition, want := range [][]kafka.BrokerID{nil, nil, {2, 9}} {
		if got := awayReplicas(image, kafka.TopicPartition{Topic: "t", Partition: int32(partition)}); !slices.Equal(got, want) {
			t.Errorf("partition %d: got %v, want %v", partition, got, want)
		}
	}
}
