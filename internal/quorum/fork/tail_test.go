package fork

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

func TestTail(t *testing.T) {
	topic := kafka.UUID{1}
	encode := func(r schema.Record) []byte {
		value, err := schema.AppendFrame(nil, r, 0)
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
	f := func(value []byte, want string) {
		t.Helper()
		tail := NewTail(1)
		tail.Learn(encode(&schema.TopicRecord{Name: "t", TopicID: topic}))
		for number, replicas := range [][]int32{{1, 2}, {1}, {2, 3}} {
			tail.Learn(encode(&schema.PartitionRecord{TopicID: topic, PartitionID: int32(number), Replicas: replicas, ISR: replicas}))
		}
		tail.Learn(value)
		tail.Add(value)
		tail.Add(value)
		if got := tail.Changes(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	const shared, alone, elsewhere = 0, 1, 2
	const noLeader, sameLeader = -1, -2
	change := func(number, leader int32, replicas ...int32) []byte {
		return encode(&schema.PartitionChangeRecord{TopicID: topic, PartitionID: number, Leader: leader, ISR: []int32{1, 2}, Replicas: replicas})
	}
	f(encode(&schema.NoOpRecord{}), "")
	f(encode(schema.NewRegisterBrokerRecord()), "")
	f(encode(&schema.BrokerRegistrationChangeRecord{Fenced: 1}), "")
	f(change(shared, sameLeader), "")
	f(change(shared, noLeader), "")
	f(change(alone, 1), "")
	f(change(elsewhere, 3), "")

	shrink := func(isr ...int32) []byte {
		return encode(&schema.PartitionChangeRecord{TopicID: topic, PartitionID: shared, Leader: sameLeader, ISR: isr})
	}
	f(shrink(2), "")
	f(shrink(1), "a replica out of sync in topic t")
	f(change(shared, 2), "new leaders in topic t")
	f(change(elsewhere, sameLeader, 2, 4), "a reassignment in topic t")
	f(encode(&schema.TopicRecord{Name: "t", TopicID: topic}), "new partitions of topic t")
	f(encode(&schema.RemoveTopicRecord{TopicID: topic}), "the deletion of topic t")
	f(encode(&schema.ConfigRecord{ResourceName: "1", Name: "ssl.key.password", Value: new("secret")}), "config ssl.key.password of '1'")
	f(encode(&schema.ProducerIdsRecord{}), "new producer ids")
	f(encode(&schema.RemoveAccessControlEntryRecord{}), "RemoveAccessControlEntryRecord")
	f([]byte{1, 99, 0}, "a record that this version can't read")
}
