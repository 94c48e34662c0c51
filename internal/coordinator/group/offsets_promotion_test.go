package group

import (
	"testing"
	"time"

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
	f(pair.State{Restore: pair.Restore{Finished: w.Now.UnixMilli()}}.Record(), "1")
	f(hold(new("true")), "1")
	f(hold(nil), "-1")
}
