package standbyagent

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
)

// Broker 1 copies two records. Another leader then stores a deletion, and the source is lost before
// broker 1 leads again.
func TestReturningLeaderForgetsTheSourcesOffsets(t *testing.T) {
	batch := recordtest.Batch(t, recordtest.Plain(), 0, "a", "b")
	batch.SetPartitionLeaderEpoch(0)
	w := newCopyWorld(t, 1, func(string, *wire.FetchRequest) (*wire.FetchResponse, error) {
		resp := &wire.FetchResponse{SessionID: 1}
		*resp.Add("t", metadatatest.TopicID(1), 0) = wire.FetchPartitionResponse{Records: batch, HighWatermark: 2, DivergingEpoch: -1, DivergingEndOffset: -1}
		return resp, nil
	})
	a := w.a
	a.known.clocks, a.o.Log = standby.Clocks{}, slog.New(slog.DiscardHandler)
	w.assign(&a.known)
	for _, p := range w.parts {
		p.established.at = 1
	}
	w.Step()
	r := a.o.Replicas().All()[0]
	f := func(leaders []int32, sourceEnd kafka.Offset) {
		t.Helper()
		for _, leader := range leaders {
			change := schema.NewPartitionChangeRecord()
			change.TopicID, change.PartitionID, change.Leader = r.TopicID(), 0, leader
			d := metadata.NewDelta(a.known.image)
			metadatatest.Replay(t, d, change)
			image, _ := d.Apply()
			a.Apply(image, true)
		}
		if got := a.reportOf(&a.known, r, r.Log().EndOffset()).SourceHighWatermark; got != sourceEnd {
			t.Errorf("after the leaders %v, the source's end is %d, want %d", leaders, got, sourceEnd)
		}
	}
	f([]int32{-1, 1}, 2)
	f([]int32{2, 1}, kafka.NoOffset)
	stored := []pair.Deletion{{LogStartOffset: 1, ObservedAt: 5}}
	if got := a.deletionsOf(r, stored); !slices.Equal(got, stored) {
		t.Errorf("the held deletions are %v, want %v", got, stored)
	}
	if _, err := r.Log().AdvanceStartOffset(1); err != nil || !slices.Equal(a.deletionsOf(r, stored), stored) {
		t.Errorf("a deletion is forgotten before its start is stored, %v", err)
	}
	if err := r.Log().Dir().Checkpoints().WriteStartOffsets(); err != nil || a.deletionsOf(r, stored) != nil {
		t.Errorf("a deletion is held after its start is stored, %v", err)
	}
}
