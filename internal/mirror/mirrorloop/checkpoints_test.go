package mirrorloop

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

func TestUnreadPartitionLeavesNoComparisons(t *testing.T) {
	tp := kafka.TopicPartition{Topic: "t"}
	c := checkpointer{verified: map[kafka.TopicPartition]bool{tp: true}, compared: map[kafka.TopicPartition]mirror.Comparisons{tp: {}}}
	if _, err := c.translate(t.Context(), nil, nil); err != nil || len(c.verified)+len(c.compared) != 0 {
		t.Errorf("verified: %v, compared: %v, error: %v", c.verified, c.compared, err)
	}
}

// An idle group gets no new checkpoint, so a series that was dropped wouldn't return.
func TestCommitKeepsItsSeries(t *testing.T) {
	c := checkpointer{flow: &flow{Flow: &mirror.Flow{Policy: mirror.Policy{Separator: "."}}}}
	tp := kafka.TopicPartition{Topic: "t"}
	key := mirror.CheckpointKey{Group: "g", TopicPartition: c.RemotePartition(tp)}
	c.stats.checkpointed(nil, []mirror.Checkpoint{{CheckpointKey: key}}, 0)
	c.stats.checkpointed(c.keysOf(map[string]commits{"g": {tp: {}}}), nil, 0)
	if c.stats.checkpoints[key] == nil {
		t.Error("the series is gone")
	}
}
