package storage

import (
	"errors"
	"reflect"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A lost snapshot gets replaced, perhaps by an empty one. So a failed read must not count as lost.
func TestUnreadSnapshotIsNotLost(t *testing.T) {
	c, disk := DefaultConfig(), memfs.New()
	c.Tier.Mode = TierOn
	_, l := faultLog(t, disk, c)
	if err := l.Tier().StartAfter(&Prefix{End: 10, lacksProducers: true}, time.UnixMilli(1)); err != nil {
		t.Fatal(err)
	}
	disk.SetFault(func(memfs.Op) error { return vfs.ErrNoDescriptors })
	if lacks, err := l.Tier().LacksProducers(); lacks || !errors.Is(err, vfs.ErrNoDescriptors) {
		t.Errorf("without descriptors: %t, %v", lacks, err)
	}
	disk.SetFault(nil)
	if lacks, err := l.Tier().LacksProducers(); !lacks || err != nil {
		t.Errorf("without the file: %t, %v", lacks, err)
	}
}

func TestCarriedCheckHoldsNoView(t *testing.T) {
	c := DefaultConfig()
	c.Tier.Mode = TierOn
	_, l := faultLog(t, memfs.New(), c)
	old := weak.Make(l.view.Load())
	if err := errors.Join(l.Tier().checkCarried(0), l.Tier().StartAfter(&Prefix{End: 10}, time.UnixMilli(1))); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if old.Value() != nil {
		t.Error("the deleted segments are still in memory")
	}
	runtime.KeepAlive(l)
}

// The copy of a log that has lost its epochs still has its remote records, even if tiering is off.
func TestPrefixWithoutEpochsIsRemote(t *testing.T) {
	_, l := faultLog(t, memfs.New(), DefaultConfig())
	if err := l.Tier().StartAfter(&Prefix{End: 10}, time.UnixMilli(1)); err != nil || !l.Tier().HasRemoteOnly() {
		t.Errorf("the log has no remote records: %v", err)
	}
}

// A log loses its first local segment in a crash, before its list of segments has that one. It must
// not take the segment for uploaded, or it would lead without those records.
func TestLostFirstLocalSegment(t *testing.T) {
	now := time.UnixMilli(1)
	f := func(name string, begin func(*Log)) {
		t.Helper()
		c, disk := DefaultConfig(), memfs.New()
		c.SegmentBytes, c.Tier = 1000, TierConfig{Mode: TierOn, LocalTime: -1}
		d, l := faultLog(t, disk, c)
		begin(l)
		first := l.LocalStartOffset()
		write(t, l, 10, 200)
		l.SetHighWatermark(l.EndOffset())
		reopen := func() {
			var err error
			must(t, d.Abandon())
			d = newDir(t, disk)
			l, _, err = d.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, c, now)
			must(t, err)
		}
		reopen()
		if l.Incomplete() {
			t.Errorf("%s: the whole log lacks %+v", name, l.Health().MissingSegments())
		}
		must(t, disk.Remove("d/f-0/"+logfile.SegmentName(first, logfile.LogSuffix)))
		reopen()
		if missing := l.Health().MissingSegments(); len(missing) != 1 || missing[0].First != first || l.LogStartOffset() != 0 {
			t.Errorf("%s: the log starts at %d and lacks %+v, want 0 and the segment at %d", name, l.LogStartOffset(), missing, first)
		}
	}
	f("it has skipped ahead", func(l *Log) {
		must(t, l.Tier().StartAfter(&Prefix{End: 234, Epochs: []logfile.EpochStart{{}}}, now))
	})
	f("it has dropped its uploaded segments", func(l *Log) {
		for range 2 {
			write(t, l, 10, 200)
			l.SetHighWatermark(l.EndOffset())
			_, err := l.Tier().DeleteUploaded(l.EndOffset(), l.Revision(), now)
			must(t, err)
		}
	})
	f("it has dropped nothing", func(l *Log) {
		write(t, l, 1, 200)
		must(t, l.Flush(1))
	})
}

// Local retention may wait for the store while its directory fails and is revived. The files then
// belong to another Log.
func TestClosedLogDeletesNoUploadedSegment(t *testing.T) {
	c, disk := DefaultConfig(), memfs.New()
	c.SegmentBytes, c.Tier = 1000, TierConfig{Mode: TierOn, LocalTime: -1, LocalBytes: 1000}
	d, l := faultLog(t, disk, c)
	write(t, l, 20, 200)
	l.SetHighWatermark(l.EndOffset())
	must(t, l.Flush(l.EndOffset()), d.Abandon())
	before := contents(t, disk, "d/f-0")
	deleted, err := l.Tier().DeleteUploaded(l.EndOffset(), l.Revision(), time.UnixMilli(1))
	if after := contents(t, disk, "d/f-0"); err == nil || !reflect.DeepEqual(before, after) {
		t.Errorf("deleted %v: %v; it has %d files, and had %d", deleted, err, len(after), len(before))
	}
}

// A default of the brokers can make a tiered topic compacted. If the cleaner removed a tombstone,
// its key would return from remote storage.
func TestUploadedLogIsNotCompacted(t *testing.T) {
	f := func(uploaded kafka.Offset, drops, wantCleanable bool) {
		t.Helper()
		c := DefaultConfig()
		c.SegmentBytes, c.Tier = 1000, TierConfig{Mode: TierOn, LocalTime: -1}
		_, l := faultLog(t, memfs.New(), c)
		write(t, l, 20, 200)
		l.SetHighWatermark(l.EndOffset())
		if drops {
			_, err := l.Tier().DeleteUploaded(uploaded, l.Revision(), time.UnixMilli(1))
			must(t, err)
			uploaded = l.LocalStartOffset()
		}
		if uploaded >= 0 {
			l.Tier().SetUploaded(uploaded)
		}
		if r, err := l.CleanRange(time.UnixMilli(1)); err != nil || (r.CleanableBytes > 0) != wantCleanable {
			t.Errorf("with uploads up to %d, %d bytes are cleanable (%v)", uploaded, r.CleanableBytes, err)
		}
	}
	const catalogUnread = -1
	f(0, false, true)
	f(catalogUnread, false, false)
	f(8, false, false)
	f(8, true, false)
}

// A follower that lags doesn't know that uploaded records are stable. If it has lost an index, it
// must still check all outcomes before it uploads them again.
func TestUploadChecksOutcomesAboveHighWatermark(t *testing.T) {
	c, disk := DefaultConfig(), memfs.New()
	c.Tier.Mode = TierOn
	logWithGaps(t, disk, "dada p")
	must(t, disk.Remove("d/f-0/"+logfile.SegmentName(0, logfile.TxnIndexSuffix)))
	_, l, _ := reopen(t, disk, c)
	l.unstable.Store(0) // as after a recovery that has replayed markers above the high watermark
	closed, err := l.Tier().Check(0, func(int) error { return nil })
	must(t, err)
	if len(closed.Aborted) != 2 {
		t.Errorf("the upload would list the aborts %v, want two", closed.Aborted)
	}
}
