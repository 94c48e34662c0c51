package storage

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// syncAllWorld returns a directory with multiple logs, each of which has records in two segments.
// The previous process was killed, so everything needs a sync.
func syncAllWorld(t *testing.T) (*memfs.FS, *Dir) {
	t.Helper()
	fsys := memfs.New()
	d := newDir(t, fsys)
	if err := fsys.SyncDir("."); err != nil {
		t.Fatal(err)
	}
	for i := range int32(8) {
		c := smallSegments()
		l, err := d.Create(kafka.TopicPartition{Topic: "f", Partition: i}, kafka.TopicID{1}, c, time.UnixMilli(0))
		if err != nil {
			t.Fatal(err)
		}
		for range 5 {
			if _, err := plain(l, 400); err != nil {
				t.Fatal(err)
			}
		}
		l.SetHighWatermark(l.EndOffset())
		must(t, fsys.Remove(l.path+"/"+logfile.EpochsFile)) // so that the stop has to write it
	}
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	return fsys, reopenAll(t, fsys, 8)
}

func reopenAll(t *testing.T, fsys *memfs.FS, syncAllFrom int) *Dir {
	t.Helper()
	d, err := OpenDir("d", Options{FS: fsys, Files: NewFiles(fsys, 5), SyncAllFrom: syncAllFrom})
	if err != nil {
		t.Fatal(err)
	}
	dirs, err := d.Partitions()
	if err == nil {
		err = d.Begin()
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range dirs {
		if _, _, err := d.Open(p, smallSegments(), time.UnixMilli(0)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// whole verifies that every log has its five records and their leader epoch.
func whole(t *testing.T, d *Dir) {
	t.Helper()
	if n := len(d.Logs()); n != 8 {
		t.Fatalf("%d logs", n)
	}
	for _, l := range d.Logs() {
		if e, ok := l.LatestEpoch(); l.EndOffset() != 5 || !ok || e != 1 {
			t.Errorf("%v ends at %d in epoch %d", l.Partition(), l.EndOffset(), e)
		}
	}
}

// TestSyncAll closes a directory with a lot of unsynced data. This should take only three syncs of
// the whole disk and a few of small files, and everything should survive a subsequent power
// failure.
func TestSyncAll(t *testing.T) {
	fsys, d := syncAllWorld(t)
	counts := map[memfs.OpKind]int{}
	fsys.SetFault(func(op memfs.Op) error {
		counts[op.Kind]++
		if op.Kind == memfs.OpSync && !strings.HasSuffix(op.Name, ".tmp") {
			t.Errorf("%s is synced alone", op.Name)
		}
		return nil
	})
	if err := d.Close(7); err != nil {
		t.Fatal(err)
	}
	if counts[memfs.OpSyncAll] != 3 || counts[memfs.OpSync] > 5 || counts[memfs.OpSyncDir] > 5 {
		t.Errorf("%d syncs of everything, %d of files, %d of directories", counts[memfs.OpSyncAll], counts[memfs.OpSync], counts[memfs.OpSyncDir])
	}
	for seed := range uint64(20) {
		after := fsys.Crash(rand.New(rand.NewPCG(seed, 1)))
		d := reopenAll(t, after, 8)
		if clean, epoch := d.Clean(); !clean || epoch != 7 {
			t.Fatalf("clean %v, epoch %d", clean, epoch)
		}
		whole(t, d)
	}
}

// TestSyncAllFails fails each sync of the whole disk in turn. The directory should go offline
// without a clean-shutdown mark, and with no recovery point above the data synced earlier. The next
// recovery removes whatever the disk has lost.
func TestSyncAllFails(t *testing.T) {
	for n := 1; n <= 3; n++ {
		fsys, d := syncAllWorld(t)
		fsys.SetFault(memfs.FailNth(n, syscall.EIO, func(op memfs.Op) bool { return op.Kind == memfs.OpSyncAll }))
		if err := d.Close(7); !errors.Is(err, syscall.EIO) || d.Err() == nil {
			t.Fatalf("sync %d: %v, %v", n, err, d.Err())
		}
		for _, l := range d.Logs() {
			if l.RecoveryPoint() != 0 {
				t.Errorf("sync %d: recovery point %d", n, l.RecoveryPoint())
			}
		}
		for seed := range uint64(20) {
			d := reopenAll(t, fsys.Crash(rand.New(rand.NewPCG(seed, 2))), 8)
			if clean, _ := d.Clean(); clean {
				t.Fatalf("sync %d: clean", n)
			}
			if n == 3 {
				// The first two syncs made everything durable, except for the names of the leader
				// epoch files.
				whole(t, d)
			}
		}
	}
}

// TestSyncAllUnsupported tests cases in which a single sync for everything is not possible or not
// worthwhile: the disk doesn't support it, a file is a link to another disk, or there is too little
// to sync. In these cases each file should be synced separately.
func TestSyncAllUnsupported(t *testing.T) {
	for name, prepare := range map[string]func(*memfs.FS, *Dir){
		"unsupported": func(fsys *memfs.FS, _ *Dir) {
			fsys.SetFault(memfs.FailNth(1, errors.ErrUnsupported, func(op memfs.Op) bool { return op.Kind == memfs.OpSyncAll }))
		},
		"linked": func(_ *memfs.FS, d *Dir) { d.syncer.linked.Store(true) },
		"few":    func(_ *memfs.FS, d *Dir) { d.o.SyncAllFrom = 9 },
	} {
		fsys, d := syncAllWorld(t)
		prepare(fsys, d)
		if err := d.Close(7); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		d = reopenAll(t, fsys.Crash(rand.New(rand.NewPCG(1, 3))), 8)
		if clean, _ := d.Clean(); !clean {
			t.Errorf("%s: not clean", name)
		}
		whole(t, d)
	}
}
