package controller

import (
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

func TestEpochAboveLog(t *testing.T) {
	f := func(broker int32, inLog, wantEpoch kafka.LeaderEpoch, wantErr error) {
		t.Helper()
		k := twoReplicas(t)
		want := k.partition("t", 0)
		q := kmsg.AlterPartitionRequestTopicPartition{
			LeaderEpoch: int32(want.LeaderEpoch), PartitionEpoch: int32(want.PartitionEpoch),
			NewEpochISR: []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{{BrokerID: 1, BrokerEpoch: -1}, {BrokerID: 2, BrokerEpoch: -1}},
		}
		extension.LogEpoch.SetJSON(&q.UnknownTags, inLog)
		resp := k.do(&kmsg.AlterPartitionRequest{BrokerID: broker, BrokerEpoch: k.epoch(broker), Topics: []kmsg.AlterPartitionRequestTopic{
			{TopicID: k.c.Image().Topic("t").ID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{q}},
		}}).(*kmsg.AlterPartitionResponse)
		if wantEpoch != want.LeaderEpoch {
			want.LeaderEpoch, want.PartitionEpoch = wantEpoch, want.PartitionEpoch+1
		}
		if got, code := k.partition("t", 0), resp.Topics[0].Partitions[0].ErrorCode; !got.Equal(&want) || code != kerr.Code(wantErr) {
			t.Errorf("broker %d reports epoch %d: got %+v and code %d, want %+v and %v", broker, inLog, got, code, want, wantErr)
		}
		k.checkReplay()
	}
	f(1, 7, 7+restoredEpochMargin, kerr.FencedLeaderEpoch)
	f(2, 7, 0, kerr.InvalidRequest)
	f(1, 0, 0, nil)
	f(1, -5, 0, nil)
	f(1, math.MaxInt32, 0, nil)
}
