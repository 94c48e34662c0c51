package storage

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// writtenLogs returns five logs, each with one synced record and one that isn't.
func writtenLogs(t *testing.T, fsys *memfs.FS) (d *Dir, logs []*Log) {
	t.Helper()
	d = newDir(t, fsys)
	c := DefaultConfig()
	c.SegmentBytes = 1000
	for i := range int32(5) {
		l, err := d.Create(kafka.TopicPartition{Topic: "t", Partition: i}, kafka.TopicID{1}, c, time.UnixMilli(0))
		if err != nil {
			t.Fatal(err)
		}
		write(t, l, 1, 10)
		if err := l.Flush(1); err != nil {
			t.Fatal(err)
		}
		write(t, l, 1, 10)
		logs = append(logs, l)
	}
	return d, logs
}

func wantRecoveryPoints(t *testing.T, logs []*Log, want ...kafka.Offset) {
	t.Helper()
	var got []kafka.Offset
	for _, l := range logs {
		got = append(got, l.RecoveryPoint())
	}
	if !slices.Equal(got, want) {
		t.Errorf("recovery points %v, want %v", got, want)
	}
}

// overtaken is a Syncer after whose sync something else happens first.
type overtaken struct {
	vfs.Syncer
	by func()
}

func (o overtaken) SyncAll() error {
	defer o.by()
	return o.Syncer.SyncAll()
}

// One sync covers the records that were there before it, unless the log has changed otherwise.
func TestFlushTogether(t *testing.T) {
	fsys := memfs.New()
	d, logs := writtenLogs(t, fsys)
	write(t, logs[1], 1, 900) // rolls
	d.syncer.fs = overtaken{d.syncer.fs, func() {
		write(t, logs[2], 1, 10)
		if err := logs[3].TruncateTo(1, time.UnixMilli(0)); err != nil {
			t.Error(err)
		}
		write(t, logs[3], 1, 10)
	}}
	d.Syncer().FlushTogether(logs)
	wantRecoveryPoints(t, logs, 2, 1, 2, 1, 2)
	after := fsys.Crash(rand.New(rand.NewPCG(1, 1)))
	if st, err := after.Stat(logs[4].view.Load().active().File.Path()); err != nil || st.Size() != logs[4].Size() {
		t.Errorf("after a power cut: %v, %v", st, err)
	}
}

// A sync that has begun before a write doesn't cover it.
func TestFlushTogetherAgain(t *testing.T) {
	fsys := memfs.New()
	d, logs := writtenLogs(t, fsys)
	var ops []memfs.OpKind
	fsys.SetFault(func(o memfs.Op) error {
		if o.Kind == memfs.OpSyncAll || o.Kind == memfs.OpSync {
			ops = append(ops, o.Kind)
		}
		return nil
	})
	d.Syncer().FlushTogether(logs)
	write(t, logs[4], 1, 10)
	d.Syncer().FlushTogether(logs)
	// The sync of a file flushes the disk's cache.
	if want := []memfs.OpKind{memfs.OpSyncAll, memfs.OpSync, memfs.OpSyncAll, memfs.OpSync}; !slices.Equal(ops, want) {
		t.Errorf("syncs: %v, want %v", ops, want)
	}
}

// The kernel reports an error to only one sync of a file, so the log must remember it.
func TestFlushTogetherCacheError(t *testing.T) {
	fsys := memfs.New()
	d, logs := writtenLogs(t, fsys)
	failed := false
	fsys.SetFault(func(o memfs.Op) error {
		if o.Kind == memfs.OpSync && !failed {
			failed = true
			return syscall.EIO
		}
		return nil
	})
	d.Syncer().FlushTogether(logs)
	if err := logs[0].Flush(2); err == nil || logs[0].RecoveryPoint() != 1 {
		t.Errorf("recovery point %d, %v", logs[0].RecoveryPoint(), err)
	}
}

// A new leader epoch must be in its file before its records count as synced.
func TestFlushTogetherNewEpoch(t *testing.T) {
	d, logs := writtenLogs(t, memfs.New())
	if err := logs[1].AssignEpoch(9, 2); err != nil {
		t.Fatal(err)
	}
	o := record.DefaultBatchOptions(2)
	o.LeaderEpoch = 9
	builder := record.NewBuilder(o)
	builder.Append(1000, nil, nil)
	batch, _ := builder.Build()
	v, err := record.Validate(batch, &record.Options{Origin: record.Replica, LeaderEpoch: 9})
	if err == nil {
		_, err = logs[1].AppendAsFollower(v, time.UnixMilli(0))
	}
	if err != nil {
		t.Fatal(err)
	}
	d.Syncer().FlushTogether(logs)
	wantRecoveryPoints(t, logs, 2, 1, 2, 2, 2)
}

// The kernel reports a failed write to only one sync of the file system. No later one counts.
func TestFlushTogetherAfterError(t *testing.T) {
	fsys := memfs.New()
	d, logs := writtenLogs(t, fsys)
	d.o.SyncAllFrom = 1
	fsys.SetFault(func(o memfs.Op) error {
		if o.Kind == memfs.OpSyncAll {
			return syscall.EIO
		}
		return nil
	})
	d.Syncer().FlushTogether(logs)
	fsys.SetFault(nil)
	d.Syncer().FlushTogether(logs)
	wantRecoveryPoints(t, logs, 1, 1, 1, 1, 1)
	if all, err := d.Syncer().CanSyncAll(); all || err != nil {
		t.Errorf("a stop would trust the sync of all: %v", err)
	}
}

// The background work visits only the logs that may need it, and misses none of those.
func TestChores(t *testing.T) {
	d, logs := writtenLogs(t, memfs.New())
	now := time.UnixMilli(0).Add(time.Hour)
	f := func(want ...*Log) {
		t.Helper()
		if got := d.PendingWork().FlushDue(now); !slices.Equal(got, want) || len(d.pendingWork.logs) != len(want) {
			t.Errorf("%d logs are due and %d listed, want %d", len(got), len(d.pendingWork.logs), len(want))
		}
		for _, l := range want {
			if err := l.FlushAt(now); err != nil {
				t.Fatal(err)
			}
		}
		now = now.Add(time.Hour)
	}
	f()
	write(t, logs[1], 1, 900) // rolls
	f(logs[1])
	c := *logs[2].Config()
	c.FlushInterval = time.Second
	logs[2].SetConfig(c)
	f(logs[2])
	f()
	write(t, logs[2], 1, 10)
	f(logs[2])
}

// The checkpoint of the high watermarks visits no log while none has moved.
func TestIdleCheckpoint(t *testing.T) {
	d, logs := writtenLogs(t, memfs.New())
	visits := 0
	file := &d.checkpoints.files[highWatermarks]
	file.offset = func(l *Log) (kafka.Offset, bool) { visits++; return l.HighWatermark(), true }
	f := func(want int) {
		t.Helper()
		visits = 0
		if err := d.Checkpoints().WriteMovedHighWatermarks(); err != nil || visits != want {
			t.Errorf("%d visits, want %d: %v", visits, want, err)
		}
	}
	f(5)
	f(0)
	logs[0].SetHighWatermark(1)
	f(5)
	f(0)
}

func TestFlushTogetherAfterFailedWriteback(t *testing.T) {
	d, logs := writtenLogs(t, memfs.New())
	w := &d.PendingWork().Writeback
	w.Enable(1, func() {})
	w.Appended(logs[4].view.Load().active().File, 0, 1<<20)
	piece, _ := w.Take(1 << 40)
	piece.Start(func(vfs.File, int64, int64) error { return syscall.EIO })
	d.Syncer().FlushTogether(logs)
	wantRecoveryPoints(t, logs, 2, 2, 2, 2, 1)
	if logs[4].Flush(2) == nil {
		t.Error("Flush doesn't report the error")
	}
}
