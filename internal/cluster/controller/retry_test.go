package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
)

// TestRetriedRequests repeats requests whose responses were lost, first to the same controller and
// then to its successor. Only the first attempt should change the metadata.
func TestRetriedRequests(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2, 3)
	f := func(send func()) {
		t.Helper()
		before := k.replayed()
		send()
		once := k.replayed()
		if metadata.Equal(before, once) {
			t.Error("the first attempt changed nothing")
		}
		send()
		k.c = New(k.c.opt, k.replayed(), k.c.Epoch()+1, k.c.NextOffset(), k.now)
		send()
		if !metadata.Equal(once, k.replayed()) {
			t.Error("a repeated attempt changed the metadata")
		}
	}
	request := func(req kmsg.Request) func() { return func() { k.do(req) } }

	f(func() { k.register(4, 1) })
	f(func() { k.heartbeat(4) })
	f(func() { k.create("a", -1, -1, []int32{1, 2}) })
	f(request(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 3}}}))
	f(func() {
		alterOne(k, kmsg.ConfigResourceTypeTopic, "a", "cleanup.policy", kmsg.IncrementalAlterConfigOpAppend, new("compact"))
	})
	f(request(&kmsg.AlterPartitionRequest{BrokerID: 1, BrokerEpoch: k.epoch(1), Topics: []kmsg.AlterPartitionRequestTopic{{
		TopicID: k.c.Image().Topic("a").ID,
		Partitions: []kmsg.AlterPartitionRequestTopicPartition{{
			NewEpochISR: []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{{BrokerID: 1, BrokerEpoch: -1}},
		}},
	}}}))
	f(request(&kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: "a", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{3, 4}}},
	}}}))
	f(request(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("a")}}}))
	f(request(&kmsg.UnregisterBrokerRequest{BrokerID: 4}))
}
