package replica

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/repairlog"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

func TestTrailingGap(t *testing.T) {
	t.Run("follower", func(t *testing.T) { trailingGap(t, Reader{Follower: 2, FollowerEpoch: 102}, 2) })
	t.Run("standby", func(t *testing.T) { trailingGap(t, Reader{Follower: -1, Repairing: true}) })
}

func trailingGap(t *testing.T, reader Reader, followers ...int32) {
	w := newWorld(t)
	r := w.led(followers...)
	f := func(end int64) {
		t.Helper()
		err := readSecond(r, reader, false)
		r.Tick(t0)
		if err != nil || r.Log().EndOffset() != end {
			t.Fatalf("the log ends at %d, want %d: %v", r.Log().EndOffset(), end, err)
		}
	}
	giveUp := w.appendTwo(r)
	f(2) // the fetch had no space for the batch
	giveUp()
	f(3)
	f(3) // one batch is enough
}

// A follower may give up the last records before its leader does. An empty answer would make the
// leader wait for their commit.
func TestTrailingGapOfFollower(t *testing.T) {
	w := newWorld(t)
	r := w.led()
	giveUp := w.appendTwo(r)
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) {
		c.Leader, c.Replicas, c.ISR = 2, []int32{self, 2}, []int32{self, 2}
	}))
	f := func(minOneBatch bool, want error) {
		t.Helper()
		if err := readSecond(r, Reader{Follower: -1, Repairing: true, AnyReplica: true}, minOneBatch); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	f(false, nil)
	f(true, nil)
	giveUp()
	f(true, kerr.OffsetOutOfRange)
}

func readSecond(r *Replica, reader Reader, minOneBatch bool) error {
	var out Read
	err := r.Read(t0, reader, ReadRequest{Offset: 1, MaxBytes: 1, MinOneBatch: minOneBatch, LeaderEpoch: -1, LastFetchedEpoch: -1}, &out)
	out.Records.Release()
	return err
}

// appendTwo appends two batches. Its result damages the second one, and gives it up.
func (w *world) appendTwo(r *Replica) (giveUp func()) {
	log, b, unpaced := r.Log(), batch(w.t, 1, t0.UnixMilli(), -1, 0), func(int) error { return nil }
	must := func(errs ...error) {
		w.t.Helper()
		if err := errors.Join(errs...); err != nil {
			w.t.Fatal(err)
		}
	}
	must(appendTo(w.t, r, 1, b).err, appendTo(w.t, r, 1, b).err)
	return func() {
		_, err := log.Seal(t0)
		must(err, w.fsys.FlipBit(log.Path()+"/"+logfile.SegmentName(0, logfile.LogSuffix), int64(8*(len(b)+40))))
		_, err = log.Health().CheckSegment(0, t0, unpaced)
		must(err)
		_, err = repairlog.Patch(log, log.Damage(), []repairlog.Fill{func(func(record.Batch) error) error { return nil }}, 0, repairlog.Loss{Spans: []repair.Span{{First: 1, End: 2}}}, t0, unpaced)
		must(err)
	}
}
