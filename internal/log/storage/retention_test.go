package storage

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestRetentionBelowHighWatermark verifies that retention removes nothing above the high watermark,
// however old or large it is. When the high watermark reaches the log end offset, everything that
// has expired is deleted, even the active segment. This leaves an empty log with the same end
// offset.
func TestRetentionBelowHighWatermark(t *testing.T) {
	c := DefaultConfig()
	c.SegmentBytes, c.RetentionTime = 1000, 100
	d, l := faultLog(t, memfs.New(), c)
	write(t, l, 30, 200)
	end := l.EndOffset()
	late := time.UnixMilli(1_000_000)
	for hw := range end + 1 {
		l.SetHighWatermark(hw)
		if _, err := l.DeleteOldSegments(late); err != nil {
			t.Fatal(err)
		}
		start := l.LogStartOffset()
		if start > hw {
			t.Fatalf("the log begins at %d, above the high watermark %d", start, hw)
		}
		if first := l.view.Load().segments[0]; hw < end && first.Next() <= hw && len(l.view.Load().segments) > 1 {
			t.Errorf("segment %d to %d lies below the high watermark %d and is still there", first.Base, first.Next(), hw)
		}
	}
	if l.LogStartOffset() != end || l.EndOffset() != end || l.Size() != 0 || len(l.view.Load().segments) != 1 {
		t.Errorf("the log has offsets %d to %d and %d bytes in %d segments, want an empty one at %d", l.LogStartOffset(), l.EndOffset(), l.Size(), len(l.view.Load().segments), end)
	}
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
}

// TestRetentionBytes verifies that retention.bytes removes a segment only if at least that many
// bytes are left. This also applies to a compacted log that has both cleanup policies.
func TestRetentionBytes(t *testing.T) {
	for _, compact := range []bool{false, true} {
		c := DefaultConfig()
		c.SegmentBytes, c.RetentionBytes = 1000, 1500
		d, l := faultLog(t, memfs.New(), c)
		write(t, l, 20, 200)
		// Set this only now, because a compacted log rejects records without a key.
		c.Compact = compact
		if compact {
			l.config.Store(&c)
		}
		l.SetHighWatermark(l.EndOffset())
		before := l.Size()
		deleted, err := l.DeleteOldSegments(time.UnixMilli(1000))
		if err != nil {
			t.Fatal(err)
		}
		first := l.view.Load().segments[0].Size()
		if left := l.Size(); len(deleted) == 0 || left < 1500 || left-first >= 1500 {
			t.Errorf("compact %v: %d bytes of %d are left, the first segment has %d; %v deleted", compact, left, before, first, deleted)
		}
		for _, s := range deleted {
			if s.Reason != "retention.bytes" {
				t.Errorf("segment %d went by %s", s.BaseOffset, s.Reason)
			}
		}
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRetentionOfFutureRecords tests a segment with a record from ten years in the future.
// retention.ms should keep that segment and all later ones. retention.bytes and DeleteRecords
// should still remove it.
func TestRetentionOfFutureRecords(t *testing.T) {
	for _, by := range []string{"retention.bytes", "log start offset"} {
		c := DefaultConfig()
		c.RetentionTime, c.TimestampAfterMax = time.Second, math.MaxInt64
		d, l := faultLog(t, memfs.New(), c)
		now := time.UnixMilli(1_000_000)
		future := now.AddDate(10, 0, 0)
		appendBatch(t, l, recordtest.Batch(t, recordtest.Plain(), future.UnixMilli(), "x"), record.Client, now.UnixMilli())
		write(t, l, 3, 200)
		l.SetHighWatermark(l.EndOffset())
		if deleted, err := l.DeleteOldSegments(now.Add(time.Hour)); len(deleted) != 0 || err != nil {
			t.Errorf("an hour later: %v, %v", deleted, err)
		}
		if by == "retention.bytes" {
			c.RetentionBytes = 0
			l.SetConfig(c)
		} else if _, err := l.AdvanceStartOffset(l.EndOffset()); err != nil {
			t.Fatal(err)
		}
		if deleted, err := l.DeleteOldSegments(now.Add(time.Hour)); len(deleted) != 1 || deleted[0].Reason != by || err != nil {
			t.Errorf("by %s: %v, %v", by, deleted, err)
		}
		if l.LogStartOffset() != 4 || l.EndOffset() != 4 {
			t.Errorf("by %s: the log has offsets %d to %d", by, l.LogStartOffset(), l.EndOffset())
		}
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRetentionOfDamagedSegment tests a segment without indexes whose batches are damaged, so it
// has no timestamps. Retention should use the modification time of its file. Otherwise it would
// keep this segment and all later ones until the disk is full.
func TestRetentionOfDamagedSegment(t *testing.T) {
	c := DefaultConfig()
	c.SegmentBytes, c.RetentionTime = 1000, time.Hour
	fsys := memfs.New()
	d, l := faultLog(t, fsys, c)
	write(t, l, 30, 200)
	l.SetHighWatermark(l.EndOffset())
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	const first = "d/f-0/00000000000000000000"
	written := time.UnixMilli(10_000_000)
	if err := errors.Join(fsys.Remove(first+".index"), fsys.Remove(first+".timeindex"), fsys.FlipBit(first+".log", 8*8), fsys.SetModTime(first+".log", written)); err != nil {
		t.Fatal(err)
	}
	d = newDir(t, fsys)
	l, _, err := d.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, c, written)
	if err != nil {
		t.Fatal(err)
	}
	forgetTimestamps(l)
	if deleted, err := l.DeleteOldSegments(written.Add(time.Hour)); len(deleted) != 0 || err != nil {
		t.Errorf("an hour after the last write: %v, %v", deleted, err)
	}
	if deleted, err := l.DeleteOldSegments(written.Add(time.Hour + time.Millisecond)); len(deleted) < 2 || err != nil {
		t.Errorf("later: %v, %v", deleted, err)
	}
}
