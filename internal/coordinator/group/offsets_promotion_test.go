package group

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

func TestRestoredOffsetsStay(t *testing.T) {
	w := newClassicWorld(t, "offsets.retention.minutes=60", "offsets.retention.check.interval.ms=60000")
	delta := w.withTopicT()
	f := func(change schema.Record, want string) {
		t.Helper()
		metadatatest.Replay(t, delta, change)
		w.SetImage(delta.Apply())
		w.Wait(50 * time.Minute)
		if got := w.fetch("g", false); got != want {
			t.Fatalf("the offset is %s, want %s", got, want)
		}
	}
	hold := func(value *string) schema.Record {
		return &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: "highwater.recovery.hold.deletions", Value: value}
	}
	w.commit("g", "", nil, -1, 9, 1)
	w.Wait(50 * time.Minute)
	f(pair.State{Restore: pair.Restore{FinishedAt: w.Now.UnixMilli()}}.Record(), "1")
	f(hold(new("true")), "1")
	f(hold(nil), "-1")
}

// The cut can leave an offset under the name of a topic that was deleted and created again. The
// same load then moves it back to the fork, and saves it for an undelete.
func TestSavedOffsetIsNotAheadOfFork(t *testing.T) {
	w := newClassicWorld(t)
	delta, old := w.commitAndRecreateT()
	metadatatest.Replay(t, delta, metadatatest.Topic(3, kafka.ConsumerOffsetsTopic), metadatatest.Partition(3, 0, 1))
	before, _ := delta.Apply()
	promoted := pair.State{Role: pair.Primary, Promotion: pair.Promotion{FirstLeaderEpoch: 100}}
	receipt := []pair.Fork{
		{TopicIDPartition: kafka.TopicIDPartition{TopicID: old.ID}, EndOffset: 90, TopicDeleted: true},
		{TopicIDPartition: kafka.TopicIDPartition{TopicID: metadatatest.TopicID(3)}, EndOffset: kafka.Offset(len(w.Written))},
	}
	for _, r := range promoted.Write(before, map[pair.List][]pair.Fork{pair.Receipt: receipt}) {
		metadatatest.Replay(t, delta, r)
	}
	after, _ := delta.Apply()
	w.SetImage(after, new(metadata.Changes)) // a standby has no shards that could see the changes
	w.Restart()

	if saved := w.Shard.offsets.get("g", savedPrefix+old.ID.String(), 0); saved == nil || saved.committed.offset != 90 {
		t.Errorf("the saved offset is %+v, want 90", saved)
	}
}
