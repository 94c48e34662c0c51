package storage

import (
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// syncPeriodically gives all written logs their periodic sync.
func syncPeriodically(d *Dir, now time.Time) error {
	due, _ := d.PendingWork().SyncsDue(now, 0, math.MaxInt)
	for _, y := range due {
		if err := y.Sync(now); err != nil {
			return err
		}
	}
	return d.PendingWork().Save(due)
}

// logBytesFS counts the bytes that are read from segments.
type logBytesFS struct {
	vfs.FS
	read int
}

type logBytesFile struct {
	vfs.File
	fs *logBytesFS
}

func (c *logBytesFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := c.FS.Open(name, mode)
	if err == nil && strings.HasSuffix(name, logfile.LogSuffix) {
		f = logBytesFile{f, c}
	}
	return f, err
}

func (f logBytesFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.fs.read += n
	return n, err
}

// produceAs appends batches of 1 KB, all with the same timestamp.
func produceAs(t *testing.T, l *Log, id kafka.ProducerID, batches int32) {
	for i := range batches {
		appendBatch(t, l, recordtest.Batch(t, recordtest.Sequenced(id, i), 1000, strings.Repeat("v", 1000)), record.Client, 1000)
	}
}

func TestStartAfterAPeriodicSync(t *testing.T) {
	const file = "d/f-0/" + logfile.ResumeFile
	f := func(name string, quick bool, after func(*testing.T, *memfs.FS, *Log)) {
		t.Run(name, func(t *testing.T) {
			fsys := memfs.New()
			d, l := faultLog(t, fsys, DefaultConfig())
			produceAs(t, l, 7, 10)
			produceAs(t, l, 8, 2000)
			must(t, syncPeriodically(d, time.UnixMilli(0)))
			after(t, fsys, l)
			want, end, size := l.producers.AllEntries(), l.EndOffset(), int(l.Size())
			for range 2 { // the second kill comes before another sync
				must(t, d.Abandon())
				counting := &logBytesFS{FS: fsys}
				d = newDir(t, counting)
				l, _, err := d.Open(faultDir, DefaultConfig(), time.UnixMilli(0))
				must(t, err)
				if got := l.producers.AllEntries(); !reflect.DeepEqual(got, want) || l.EndOffset() != end {
					t.Errorf("the log ends at %d with\n%v, want %d with\n%v", l.EndOffset(), got, end, want)
				}
				if quick != (counting.read < size/20) {
					t.Errorf("the start has read %d of %d bytes", counting.read, size)
				}
			}
		})
	}
	f("idle since", true, func(*testing.T, *memfs.FS, *Log) {})
	f("written since", true, func(t *testing.T, _ *memfs.FS, l *Log) { produceAs(t, l, 9, 10) })
	f("flushed since", true, func(t *testing.T, _ *memfs.FS, l *Log) {
		produceAs(t, l, 9, 20)
		must(t, l.view.Load().active().WriteIndexes(), l.Flush(l.EndOffset()), l.dir.checkpoints.WriteRecoveryPoints())
	})
	f("truncated and synced since, with many producers", true, func(t *testing.T, _ *memfs.FS, l *Log) {
		must(t, l.TruncateTo(l.EndOffset()-3, time.UnixMilli(0)))
		for id := range kafka.ProducerID(30) {
			appendBatch(t, l, recordtest.Batch(t, recordtest.Sequenced(100+id, 0), 1000, strings.Repeat("v", 100)), record.Client, 1000)
		}
		must(t, syncPeriodically(l.dir, time.UnixMilli(0)))
	})
	f("removed", false, func(t *testing.T, fsys *memfs.FS, _ *Log) { must(t, fsys.Remove(file)) })
	f("torn", false, func(t *testing.T, fsys *memfs.FS, _ *Log) {
		edit(t, fsys, file, func(b []byte) []byte { return b[:100] })
	})
	f("another batch in the same place", false, func(t *testing.T, _ *memfs.FS, l *Log) {
		must(t, l.TruncateTo(l.EndOffset()-3, time.UnixMilli(0)))
		produceAs(t, l, 9, 3)
		must(t, l.Flush(l.EndOffset()), l.dir.checkpoints.WriteRecoveryPoints())
	})
}

// A power failure can leave the last entry of the time index with only a part of its offset.
func TestTornTimeEntry(t *testing.T) {
	const newest = 0x10105 // the first offset with the largest timestamp
	f := func(name string, lostBytes int, resumePoint bool) {
		t.Helper()
		fsys := memfs.New()
		d, l := faultLog(t, fsys, DefaultConfig())
		add := func(from, batches kafka.Offset, ms int64) {
			for i := range batches {
				b := recordtest.Batch(t, recordtest.Plain(), ms, strings.Repeat("v", 1000))
				b.SetBaseOffset(from + i)
				appendClean(t, l, b, record.Replica)
			}
		}
		add(0, 100, 1000)
		add(0x10001, 100, 1000) // compaction has left a gap
		must(t, syncPeriodically(d, time.UnixMilli(0)))
		add(newest, 20, 5000)
		must(t, l.view.Load().active().WriteIndexes(), d.Abandon())
		edit(t, fsys, "d/f-0/"+logfile.SegmentName(0, logfile.TimeIndexSuffix), func(b []byte) []byte { clear(b[len(b)-lostBytes:]); return b })
		if !resumePoint {
			must(t, fsys.Remove("d/f-0/"+logfile.ResumeFile))
		}
		_, l, _ = reopen(t, fsys, DefaultConfig())
		if s, err := l.view.Load().active().Summary(); err != nil || s.MaxTimestampOffset != newest {
			t.Errorf("%s, resume point %v: %+v, %v", name, resumePoint, s, err)
		}
	}
	for _, resumePoint := range []bool{true, false} {
		f("an older batch", 4, resumePoint)
		f("a gap", 2, resumePoint)
	}
}

func TestOnlyWrittenLogsAreSynced(t *testing.T) {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, DefaultConfig())
	f := func(second int64, want string) {
		t.Helper()
		now := time.Unix(second, 0)
		due, written := d.PendingWork().SyncsDue(now, time.Minute, 10)
		if got := fmt.Sprintf("%d of %d, %v", len(due), written, d.PendingWork().OldestUnsynced(now)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(100, "0 of 0, 0s")
	produceAs(t, l, 7, 1)
	f(60, "0 of 1, 59s")
	f(61, "1 of 1, 1m0s")
	must(t, d.Abandon())
	d, _, _ = reopen(t, fsys, DefaultConfig())
	f(60, "1 of 1, 1m0s")
	must(t, syncPeriodically(d, time.Unix(60, 0)))
	f(500, "0 of 0, 0s")
}

// Logs that only wait for their periodic sync cost nothing each second, and leave nothing behind.
func TestSyncLine(t *testing.T) {
	d, logs := writtenLogs(t, memfs.New())
	work, now := d.PendingWork(), time.Unix(1000, 0)
	work.FlushDue(now)
	if len(work.logs) > 0 {
		t.Errorf("%d logs are visited every second", len(work.logs))
	}
	f := func(limit int, want string) []*PeriodicSync {
		t.Helper()
		due, written := work.SyncsDue(now, time.Minute, limit)
		var partitions []int32
		for _, y := range due {
			partitions = append(partitions, y.Log.partition.Partition)
		}
		if got := fmt.Sprintf("%v of %d", partitions, written); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		return due
	}
	must(t, f(2, "[0 1] of 5")[0].Sync(now))
	f(2, "[1 2] of 4")
	write(t, logs[0], 1, 10)
	f(4, "[1 2 3 4] of 5")
	_, err := d.Delete(logs[1], [16]byte{1})
	must(t, err, d.TakeOffline(logs[2]))
	_, err = d.MarkStrayOpen(logs[3], [16]byte{2})
	must(t, err)
	f(10, "[0 4] of 2")
}

// The producers of the last day are written only in proportion to the records.
func TestResumePointFollowsChange(t *testing.T) {
	const file, past = "d/f-0/" + logfile.ResumeFile, 300
	fsys := memfs.New()
	d, l := faultLog(t, fsys, DefaultConfig())
	for id := range kafka.ProducerID(past) {
		produceAs(t, l, id, 1)
	}
	points := map[string]bool{}
	for id := range kafka.ProducerID(50) {
		produceAs(t, l, past+id, 5)
		must(t, syncPeriodically(d, time.UnixMilli(0)))
		b, err := fsys.ReadFile(file, 1<<20)
		must(t, err)
		points[string(b)] = true
	}
	if len(points) != 3 {
		t.Errorf("250 KB of records have caused %d resume points of 15 KB, want 3", len(points))
	}
	want := l.producers.AllEntries()
	must(t, d.Abandon())
	_, l, _ = reopen(t, fsys, DefaultConfig())
	if got := l.producers.AllEntries(); !reflect.DeepEqual(got, want) {
		t.Errorf("after a kill, the producers are\n%v, want\n%v", got, want)
	}
}
