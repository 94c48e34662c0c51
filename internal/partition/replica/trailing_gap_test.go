package replica

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/restore"
	"github.com/highwater/highwater/internal/record"
)

func TestTrailingGap(t *testing.T) {
	t.Run("follower", func(t *testing.T) { trailingGap(t, Reader{Follower: 2, FollowerEpoch: 102}, 2) })
	t.Run("standby", func(t *testing.T) { trailingGap(t, Reader{Follower: -1, Repairing: true}) })
}

func trailingGap(t *testing.T, reader Reader, followers ...int32) {
	w := newWorld(t)
	r, unpaced := w.led(followers...), func(int) error { return nil }
	log, b := r.Log(), batch(t, 1, t0.UnixMilli(), -1, 0)
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	f := func(end int64) {
		t.Helper()
		var out Read
		must(r.Read(t0, reader, ReadRequest{Offset: 1, MaxBytes: 1, LeaderEpoch: -1, LastFetchedEpoch: -1}, &out))
		out.Records.Release()
		if r.Tick(t0); log.EndOffset() != end {
			t.Fatalf("the log ends at %d, want %d", log.EndOffset(), end)
		}
	}
	must(appendTo(t, r, 1, b).err, appendTo(t, r, 1, b).err)
	f(2) // the fetch had no space for the batch

	_, err := log.Seal(t0)
	must(err, w.fsys.FlipBit(log.Path()+"/"+logfile.SegmentName(0, logfile.LogSuffix), int64(8*(len(b)+40))))
	_, err = log.Health().CheckSegment(0, t0, unpaced)
	must(err)
	_, err = restore.Patch(log, log.Damage(), []restore.Fill{func(func(record.Batch) error) error { return nil }}, 0, t0, unpaced)
	must(err)
	f(3)
	f(3) // one batch is enough
}
