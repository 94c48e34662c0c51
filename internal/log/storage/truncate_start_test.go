package storage

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestDiscard cuts the power at each step. A part of the log, or all of it without its cleaned
// offset, would pass for a good copy.
func TestDiscard(t *testing.T) {
	c, now := DefaultConfig(), time.UnixMilli(1)
	c.SegmentBytes = 1000
	for _, start := range []int64{0, 2} {
		for step, done := 0, false; !done; step++ {
			disk := memfs.New()
			d, l := faultLog(t, disk, c)
			write(t, l, 12, 200)
			end := l.EndOffset()
			l.SetHighWatermark(end)
			l.SetCleanedTo(end)
			_, err := l.AdvanceStartOffset(start)
			if err = errors.Join(err, l.Flush(end), disk.SyncDir("."), d.checkpoints.WriteCleanedOffsets(), d.checkpoints.WriteStartOffsets(), d.checkpoints.WriteRecoveryPoints()); err != nil {
				t.Fatal(err)
			}
			disk.FailPowerAfter(step)
			done = Discard(l, start, now) == nil
			d = newDir(t, disk.Crash(rand.New(rand.NewPCG(1, uint64(step)))))
			found, err := d.Partitions()
			if err == nil {
				l, _, err = d.Open(found[0], c, now)
			}
			if err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
			whole, empty := l.EndOffset() == end && l.CleanedTo() == end && !done, l.EndOffset() == start && l.Size() == 0
			if (!whole && !empty) || l.LogStartOffset() != start || l.Damage() != nil {
				t.Errorf("step %d: offsets %d to %d, cleaned to %d, damage %v", step, l.LogStartOffset(), l.EndOffset(), l.CleanedTo(), l.Damage())
			}
		}
	}
}
