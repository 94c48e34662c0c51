package mirrorloop

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

func TestDeletedTopicLeavesNoCheckpointSeries(t *testing.T) {
	key := func(topic string) mirror.CheckpointKey {
		return mirror.CheckpointKey{Group: "g", TopicPartition: kafka.TopicPartition{Topic: topic}}
	}
	var s stats
	a, b := key("a"), key("b")
	s.checkpointed(map[mirror.CheckpointKey]bool{a: true, b: true}, []mirror.Checkpoint{{CheckpointKey: a}, {CheckpointKey: b}}, 0)
	s.checkpointed(map[mirror.CheckpointKey]bool{a: true}, nil, 0)
	if len(s.checkpoints) != 1 || s.checkpoints[a] == nil {
		t.Errorf("series: %v", s.checkpoints)
	}
}
