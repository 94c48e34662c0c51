package schema

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestResponsesOfZooKeeperBrokers(t *testing.T) {
	f := func(r kmsg.Response) {
		t.Helper()
		body := r.AppendTo(nil)
		if _, err := CheckResponse(r.Key(), r.GetVersion(), body); err != nil {
			t.Errorf("%T: %v", r, err)
		}
		for n := range body {
			if _, err := CheckResponse(r.Key(), r.GetVersion(), body[:n]); err == nil {
				t.Errorf("%T: %d of %d bytes are accepted", r, n, len(body))
			}
		}
	}
	f(&kmsg.LeaderAndISRResponse{Version: 7, Topics: []kmsg.LeaderAndISRResponseTopic{
		{TopicID: [16]byte{1}, Partitions: []kmsg.LeaderAndISRResponseTopicPartition{{Partition: 1}, {Partition: 2, ErrorCode: 11}}},
	}})
	f(&kmsg.StopReplicaResponse{Version: 4, Partitions: []kmsg.StopReplicaResponsePartition{{Topic: "orders", Partition: 1, ErrorCode: 11}}})
	f(&kmsg.UpdateMetadataResponse{Version: 8, ErrorCode: 77})
}
