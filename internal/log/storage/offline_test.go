package storage

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestDiskErrorsTakeTheDirectoryOffline fails each kind of operation in turn. As in Kafka, a disk
// error takes the log directory offline, even if it is only a read error, allowing other brokers to
// lead the partitions. Some errors don't come from the disk: a file that is missing or too short,
// or a process that has run out of file descriptors. These are only returned to the caller.
func TestDiskErrorsTakeTheDirectoryOffline(t *testing.T) {
	now := time.UnixMilli(1_000_000)
	appendOne := func(_ *Dir, l *Log) error { _, err := plain(l, 300); return err }
	read := func(_ *Dir, l *Log) error {
		s, err := l.Read(0, 1000, true, l.EndOffset())
		if err == nil {
			_, err = s.ReadAt(make([]byte, s.Len()), 0)
			s.Release()
		}
		return err
	}
	byTime := func(_ *Dir, l *Log) error { _, _, err := l.OffsetForTimestamp(1000, l.EndOffset()); return err }
	newest := func(_ *Dir, l *Log) error { _, _, err := l.OffsetOfMaxTimestamp(); return err }
	retain := func(_ *Dir, l *Log) error {
		forgetTimestamps(l)
		l.SetHighWatermark(l.EndOffset())
		_, err := l.DeleteOldSegments(now)
		if err == nil {
			_, err = l.RemoveDeleted(now.Add(time.Hour))
		}
		return err
	}
	flush := func(_ *Dir, l *Log) error {
		if _, err := plain(l, 10); err != nil {
			return err
		}
		return l.Flush(l.EndOffset())
	}
	roll := func(d *Dir, l *Log) error {
		for range 5 {
			if err := appendOne(d, l); err != nil {
				return err
			}
		}
		return nil
	}
	truncate := func(_ *Dir, l *Log) error { return l.TruncateTo(l.EndOffset()-1, now) }
	clean := func(_ *Dir, l *Log) error {
		r, err := l.CleanRange(now)
		if err == nil {
			r.FirstUncleanable = l.view.Load().active().Base
			var c Cleaner
			if c, err = NewCleaner(CleanerOptions{DedupeBytes: 1 << 10, LoadFactor: 0.9}); err == nil {
				_, err = c.Clean(l, r, now)
			}
		}
		return err
	}
	recoveryPoints := func(d *Dir, _ *Log) error { return d.Checkpoints().WriteRecoveryPoints() }
	highWatermarks := func(d *Dir, _ *Log) error { return d.Checkpoints().WriteHighWatermarks() }
	gone := &fs.PathError{Op: "open", Err: syscall.ENOENT}
	for _, c := range []struct {
		name    string
		do      func(d *Dir, l *Log) error
		kind    memfs.OpKind
		file    string // a part of the file's name
		err     error
		offline bool
	}{
		{"append", appendOne, memfs.OpWrite, ".log", syscall.EIO, true},
		{"append, read-only", appendOne, memfs.OpWrite, ".log", syscall.EROFS, true},
		{"roll", roll, memfs.OpCreate, ".log", syscall.EIO, true},
		{"flush", flush, memfs.OpSync, ".log", syscall.EIO, true},
		{"roll, index", roll, memfs.OpCreate, ".index", syscall.EIO, true},
		{"open to read", read, memfs.OpOpen, ".log", syscall.EIO, true},
		{"open to read, no permission", read, memfs.OpOpen, ".log", syscall.EACCES, true},
		{"read", read, memfs.OpRead, ".log", syscall.EIO, true},
		{"read an index", read, memfs.OpOpen, ".index", syscall.EIO, true},
		{"offset by time", byTime, memfs.OpRead, ".log", syscall.EIO, true},
		{"offset by time, index", byTime, memfs.OpOpen, ".timeindex", syscall.EIO, true},
		{"newest timestamp", newest, memfs.OpOpen, ".timeindex", syscall.EIO, true},
		{"retention reads", retain, memfs.OpOpen, ".timeindex", syscall.EIO, true},
		{"retention renames", retain, memfs.OpRename, ".log", syscall.EIO, true},
		{"retention syncs names", retain, memfs.OpSyncDir, "", syscall.EIO, true},
		{"removal", retain, memfs.OpRemove, ".deleted", syscall.EIO, true},
		{"truncation", truncate, memfs.OpTruncate, ".log", syscall.EIO, true},
		{"compaction reads", clean, memfs.OpRead, ".log", syscall.EIO, true},
		{"compaction writes", clean, memfs.OpSync, ".cleaned", syscall.EIO, true},
		{"compaction swaps", clean, memfs.OpRename, ".cleaned", syscall.EIO, true},
		{"checkpoint", recoveryPoints, memfs.OpCreate, "recovery-point", syscall.EIO, true},
		{"checkpoint's sync", highWatermarks, memfs.OpSync, "replication-offset", syscall.EIO, true},
		{"checkpoint's rename", highWatermarks, memfs.OpRename, "replication-offset", syscall.EIO, true},

		{"no descriptor to read", read, memfs.OpOpen, ".log", vfs.ErrNoDescriptors, false},
		{"no descriptor for an index", byTime, memfs.OpOpen, ".timeindex", vfs.ErrNoDescriptors, false},
		{"no descriptor for retention", retain, memfs.OpOpen, ".timeindex", vfs.ErrNoDescriptors, false},
		{"no descriptor for compaction", clean, memfs.OpOpen, ".log", vfs.ErrNoDescriptors, false},
		{"a log that is gone", read, memfs.OpOpen, ".log", gone, false},
		{"a log that is too short", byTime, memfs.OpRead, ".log", io.ErrUnexpectedEOF, false},
		{"compaction of a log that is too short", clean, memfs.OpRead, ".log", io.ErrUnexpectedEOF, false},
	} {
		fsys := memfs.New()
		config := DefaultConfig()
		config.SegmentBytes, config.IndexIntervalBytes = 1200, 100
		config.RetentionTime, config.FileDeleteDelay = time.Second, 0
		d, l := faultLog(t, fsys, config)
		for range 10 {
			if _, err := plain(l, 300); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.Close(1); err != nil {
			t.Fatal(err)
		}
		d = newDir(t, fsys) // reopen the directory so that no file is open
		dirs, err := d.Partitions()
		if err != nil {
			t.Fatal(err)
		}
		if l, _, err = d.Open(dirs[0], config, now); err != nil {
			t.Fatal(err)
		}
		hit := false
		fsys.SetFault(func(op memfs.Op) error {
			if op.Kind != c.kind || !strings.Contains(op.Name, c.file) {
				return nil
			}
			hit = true
			return &namedError{op.Kind.String() + " " + op.Name, c.err}
		})
		if err := c.do(d, l); !hit || !errors.Is(err, c.err) {
			t.Errorf("%s: %v (asked for %v)", c.name, err, hit)
		}
		fsys.SetFault(nil)
		switch offline := d.Err(); {
		case (offline != nil) != c.offline:
			t.Errorf("%s: the directory says %v", c.name, offline)
		case c.offline && !errors.Is(offline, c.err):
			t.Errorf("%s: the directory doesn't name the cause: %v", c.name, offline)
		case !c.offline:
			// Everything should continue to work as if there had been no error.
			if err := errors.Join(read(d, l), byTime(d, l), appendOne(d, l), flush(d, l)); err != nil {
				t.Errorf("%s: and then: %v", c.name, err)
			}
		}
	}
}

// TestSegmentVanishesAtOpening tests a segment that is listed but can't be opened, such as a
// dangling symbolic link. This should affect only the partition and not the whole directory.
func TestSegmentVanishesAtOpening(t *testing.T) {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, DefaultConfig())
	if _, err := plain(l, 300); err != nil {
		t.Fatal(err)
	}
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	d = newDir(t, fsys)
	dirs, err := d.Partitions()
	if err != nil {
		t.Fatal(err)
	}
	fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpStat && strings.HasSuffix(op.Name, ".log") {
			return &fs.PathError{Op: "stat", Path: op.Name, Err: syscall.ENOENT}
		}
		return nil
	})
	_, _, err = d.Open(dirs[0], DefaultConfig(), time.UnixMilli(1_000_000))
	var c *logfile.CorruptError
	if !errors.As(err, &c) || !strings.HasSuffix(c.File, "/00000000000000000000.log") {
		t.Errorf("%v", err)
	}
	if err := d.Err(); err != nil {
		t.Errorf("the directory says %v", err)
	}
	if d.Corruption() == nil {
		t.Error("the directory would get a clean-shutdown mark")
	}
}
