package storage

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestNoDescriptors simulates a process that has run out of file descriptors because of too many
// connections. The log should close idle files and continue to work: appends, reads, rolls, syncs,
// checkpoints, removals and a clean shutdown. No directory should go offline.
func TestNoDescriptors(t *testing.T) {
	fsys := memfs.New()
	if err := fsys.MkdirAll("d"); err != nil {
		t.Fatal(err)
	}
	files := NewFiles(fsys, 64)
	d, err := OpenDir("d", Options{FS: fsys, Files: files})
	if err != nil {
		t.Fatal(err)
	}
	refused := 0
	most := 20
	fsys.SetFault(func(op memfs.Op) error {
		if (op.Kind == memfs.OpOpen || op.Kind == memfs.OpCreate || op.Kind == memfs.OpSyncDir) && files.Open() >= most {
			refused++
			return fmt.Errorf("open %s: %w", op.Name, vfs.ErrNoDescriptors)
		}
		return nil
	})
	c := DefaultConfig()
	c.SegmentBytes, c.FileDeleteDelay, c.RetentionBytes = 1500, 0, 3000
	now := time.UnixMilli(1000)
	var logs []*Log
	for i := range int32(30) {
		l, err := d.Create(kafka.TopicPartition{Topic: "f", Partition: i}, kafka.TopicID{1}, c, now)
		if err != nil {
			t.Fatal(err)
		}
		logs = append(logs, l)
	}
	for range 12 {
		for _, l := range logs {
			if _, err := plain(l, 300); err != nil {
				t.Fatal(err)
			}
			l.SetHighWatermark(l.EndOffset())
			s, err := l.Read(l.LogStartOffset(), 1000, true, l.EndOffset())
			if err != nil {
				t.Fatal(err)
			}
			s.Release()
			if err := l.Flush(l.EndOffset()); err != nil {
				t.Fatal(err)
			}
			if _, err := l.DeleteOldSegments(now); err != nil {
				t.Fatal(err)
			}
			if _, err := l.RemoveDeleted(now); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(d.Checkpoints().WriteRecoveryPoints(), d.Checkpoints().WriteHighWatermarks()); err != nil {
			t.Fatal(err)
		}
	}
	if refused == 0 {
		t.Fatal("no descriptor was ever refused")
	}
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	d = newDir(t, fsys)
	if !d.clean {
		t.Error("no clean-shutdown mark")
	}
}

// No file can be opened until the log has waited, not even after it has closed all idle files.
func TestWaitForDescriptors(t *testing.T) {
	for seed := range uint64(few(8, 3)) {
		w := newCleanWorld(t, seed)
		free, waits := false, 0
		w.wait = func(error) bool { free, waits = true, waits+1; return true }
		w.fsys.SetFault(func(op memfs.Op) error {
			if op.Kind != memfs.OpOpen && op.Kind != memfs.OpCreate && op.Kind != memfs.OpSyncDir && op.Kind != memfs.OpList {
				return nil
			}
			if !free {
				return vfs.ErrNoDescriptors
			}
			free = false
			return nil
		})
		must(t, w.open())
		for range 200 {
			must(t, w.step(), w.dir.Err())
		}
		must(t, w.dir.Close(1))
		if waits == 0 {
			t.Error("the log never waited")
		}
	}
}
