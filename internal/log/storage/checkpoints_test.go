package storage

import (
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// must fails the test if any of the calls has failed.
func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// copySingles appends batches of one record until the log ends at end.
func copySingles(t *testing.T, l *Log, epoch kafka.LeaderEpoch, end kafka.Offset) {
	t.Helper()
	for l.EndOffset() < end {
		copyEpoch(t, l, epoch, 1)
	}
}

// openAgain opens the log after its process has ended.
func openAgain(t *testing.T, fsys *memfs.FS) *Log {
	t.Helper()
	_, l, err := startLogs(fsys, DefaultConfig())
	must(t, err)
	return l
}

// checkpointedLog returns a log with the offsets 40 to 49 that all four checkpoint files list.
func checkpointedLog(t *testing.T, fsys *memfs.FS) (*Dir, *Log) {
	t.Helper()
	d, l := faultLog(t, fsys, DefaultConfig())
	copySingles(t, l, 1, 50)
	l.SetHighWatermark(50)
	l.SetCleanedTo(45)
	_, err := l.AdvanceStartOffset(40)
	must(t, err, l.Flush(50), d.Checkpoints().WriteRecoveryPoints(), d.Checkpoints().WriteStartOffsets(), d.Checkpoints().WriteHighWatermarks(), d.Checkpoints().WriteCleanedOffsets())
	return d, l
}

// The checkpoint files are written at different times. None of them may apply the offset of a
// deleted log to a new one with the same name.
func TestNewLogInheritsNoCheckpoint(t *testing.T) {
	writers := []func(*Checkpoints) error{(*Checkpoints).WriteRecoveryPoints, (*Checkpoints).WriteStartOffsets, (*Checkpoints).WriteHighWatermarks, (*Checkpoints).WriteCleanedOffsets}
	for _, restart := range []bool{false, true} {
		for written := range 1 << len(writers) {
			fsys := memfs.New()
			d, l := checkpointedLog(t, fsys)
			name, err := d.Delete(l, [16]byte{1})
			must(t, err, d.RemovePartition(name))
			if restart {
				must(t, d.Abandon())
				d = newDir(t, fsys)
				d.Loaded()
			}
			for i, write := range writers {
				if written&(1<<i) != 0 {
					must(t, write(d.Checkpoints()))
				}
			}
			l, err = d.Create(faultPartition, kafka.TopicID{2}, DefaultConfig(), time.UnixMilli(0))
			must(t, err)
			copySingles(t, l, 0, 10)
			must(t, l.Flush(10), d.Abandon())
			l = openAgain(t, fsys)
			if got, want := [...]kafka.Offset{l.LogStartOffset(), l.HighWatermark(), l.recovery.Load(), l.cleaned.Load(), l.EndOffset()}, [...]kafka.Offset{0, 0, 0, -1, 10}; got != want {
				t.Errorf("restart %v, files %04b: start, high watermark, recovery point, cleaned offset and end are %v, want %v", restart, written, got, want)
			}
		}
	}
}

// After an unclean election, a follower may truncate below its log start and its high watermark.
// The old values must not apply to the records that it copies next.
func TestTruncationLowersCheckpoints(t *testing.T) {
	f := func(truncate func(*Log) error, end, wantStart, wantHW kafka.Offset) {
		t.Helper()
		fsys := memfs.New()
		d, l := checkpointedLog(t, fsys)
		must(t, truncate(l))
		copySingles(t, l, 2, end)
		must(t, l.Flush(end), d.Abandon())
		l = openAgain(t, fsys)
		if l.LogStartOffset() != wantStart || l.HighWatermark() != wantHW || l.EndOffset() != end {
			t.Errorf("the log has %d..%d and the high watermark %d, want %d..%d and %d", l.LogStartOffset(), l.EndOffset(), l.HighWatermark(), wantStart, end, wantHW)
		}
	}
	to := func(offset kafka.Offset) func(*Log) error {
		return func(l *Log) error { return l.TruncateTo(offset, time.UnixMilli(0)) }
	}
	f(to(20), 30, 20, 20)
	f(to(20), 60, 20, 20)
	f(to(45), 60, 40, 45)
	f(func(l *Log) error { return l.TruncateFullyAndStartAt(20, kafka.NoOffset, time.UnixMilli(0)) }, 30, 20, 20)
}
