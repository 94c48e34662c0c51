package addressee

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

func TestLeaders(t *testing.T) {
	d, leaderless := metadatatest.NewDelta(t), metadatatest.Partition(1, 2, 3)
	leaderless.Leader = -1
	metadatatest.Replay(t, d,
		metadatatest.Topic(1, "a"), metadatatest.Partition(1, 0, 1), metadatatest.Partition(1, 1, 2), leaderless,
		metadatatest.Topic(2, kafka.TransactionStateTopic), metadatatest.Partition(2, 0, 1), metadatatest.Partition(2, 1, 3),
		metadatatest.Topic(3, kafka.ShareGroupStateTopic), metadatatest.Partition(3, 0, 1), metadatatest.Partition(3, 1, 2))
	image, _ := d.Apply()
	second := func(*metadata.Topic, string) int32 { return 1 }
	f := func(req kmsg.Request, want ...kafka.BrokerID) {
		t.Helper()
		if got, known := Leaders(image, req, second); !known || !slices.Equal(got, want) {
			t.Errorf("%T: %v, %v; want %v", req, got, known, want)
		}
	}
	markers := func(topic string, partitions ...int32) kmsg.Request {
		topics := []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: partitions}}
		return &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{Topics: topics}}}
	}
	f(markers("a", 0, 1, 0), 1, 2)
	f(markers("a", 2, 9))
	f(markers("deleted", 0))
	f(&kmsg.AddPartitionsToTxnRequest{Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{TransactionalID: "x"}}}, 3)
	for api := kmsg.InitializeShareGroupState; api <= kmsg.ReadShareGroupStateSummary; api++ {
		f(share.Request(api, make([]share.Item, 1)), 2)
	}
	f(&kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{{Topic: "a", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: 1}}}}}, 2)
	f(&kmsg.FetchRequest{Topics: []kmsg.FetchRequestTopic{{Topic: "a", Partitions: []kmsg.FetchRequestTopicPartition{{Partition: 1}}}}}, 2)
	f(&kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "a", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: 1}}}}}, 2)
	if _, known := Leaders(image, new(kmsg.DeleteRecordsRequest), second); known {
		t.Error("DeleteRecords would be repeated")
	}
}
