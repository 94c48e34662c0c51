package replica

import (
	"testing"

	"github.com/highwater/highwater/internal/replication"
	"github.com/highwater/highwater/internal/schema"
)

// After an unclean election, a follower may truncate committed records. Its high watermark must
// move back too, or the replica could never lead again.
func TestTruncationBelowHighWatermark(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	write := func() {
		t.Helper()
		s := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
		if _, err := w.fetch(r, 2, r.Log().EndOffset()); err != nil {
			t.Fatal(err)
		}
		wantState(t, "append", s, "ok")
	}
	for range 5 {
		write()
	}
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = 2 }))
	at, _ := r.Position()
	if end, err := r.TruncateDiverging(t0, at, replication.EpochEnd{Epoch: at.LastEpoch, End: 2}); err != nil || end != 2 || r.HighWatermark() != 2 {
		t.Fatalf("end %d, high watermark %d, error %v", end, r.HighWatermark(), err)
	}
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = self }))
	write()
	if r.HighWatermark() != 3 {
		t.Errorf("high watermark %d, want 3", r.HighWatermark())
	}
}
