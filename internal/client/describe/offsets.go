package describe

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// The timestamps with a special meaning in ListOffsets. A new leader refuses Latest while its high
// watermark may be too low (KIP-207).
const (
	Latest   = -1
	Earliest = -2
)

// AskOffset adds a partition to a request. Partitions of one topic should follow each other.
func AskOffset(req *kmsg.ListOffsetsRequest, tp kafka.TopicPartition, epoch kafka.LeaderEpoch, timestamp int64) {
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != tp.Topic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
	}
	t := &req.Topics[len(req.Topics)-1]
	t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
		Partition: tp.Partition, CurrentLeaderEpoch: int32(epoch), Timestamp: timestamp,
	})
}

// ListedOffsets returns the results of a response, which may be nil.
func ListedOffsets(resp *kmsg.ListOffsetsResponse) map[kafka.TopicPartition]kmsg.ListOffsetsResponseTopicPartition {
	if resp == nil {
		return nil
	}
	all := map[kafka.TopicPartition]kmsg.ListOffsetsResponseTopicPartition{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			all[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p
		}
	}
	return all
}
