package storage

import (
	"errors"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// afterFailedSync returns a log whose process has restarted without a reboot. Before, the syncs of
// all its files had failed. The first appends were synced before that.
func afterFailedSync(t *testing.T, seed uint64, synced, lost int) *world {
	t.Helper()
	w := newWorld(t, seed, smallSegments())
	must(t, w.open())
	for range synced {
		must(t, w.append())
	}
	must(t, errors.Join(w.log.Flush(w.end()), w.dir.checkpoints.WriteRecoveryPoints()))
	for range lost {
		must(t, w.append())
	}
	must(t, w.log.view.Load().active().WriteIndexes())
	w.fsys.SetFault(memfs.FailNth(1, syscall.EIO, func(op memfs.Op) bool { return op.Kind == memfs.OpSyncAll }))
	if err := w.dir.syncer.fs.SyncAll(); err == nil {
		t.Fatal("the sync has not failed")
	}
	w.fsys = w.fsys.Restart()
	must(t, w.open())
	must(t, w.verify(false))
	return w
}

// TestFailedSyncIsWrittenAgain takes each way in which the recovery point can advance. Afterwards,
// the disk must have everything that the page cache shows.
func TestFailedSyncIsWrittenAgain(t *testing.T) {
	f := func(name string, sync func(*world) error) {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(24) {
				w := afterFailedSync(t, seed, int(seed%3)*7, 1+int(seed%4)*6)
				must(t, sync(w))
				if lost := w.fsys.DropCache(); lost != nil || w.log.RecoveryPoint() != w.log.EndOffset() {
					t.Errorf("seed %d: synced to %d of %d, but the disk lacks parts of %q", seed, w.log.RecoveryPoint(), w.log.EndOffset(), lost)
				}
			}
		})
	}
	f("flush", func(w *world) error { return w.log.Flush(w.end()) })
	f("stop", func(w *world) error { return w.dir.Close(1) })
	f("flush together", func(w *world) error {
		w.dir.Syncer().FlushTogether([]*Log{w.log, w.log, w.log})
		return w.log.Flush(w.end())
	})
	f("truncate and append", func(w *world) error {
		return errors.Join(w.truncate(), w.append(), w.append(), w.dir.Close(1))
	})
}

// TestWriteAgainKeepsPages checks that the background work alone protects the records from a cache
// that is emptied before their sync, and that it leaves synced records alone.
func TestWriteAgainKeepsPages(t *testing.T) {
	w := afterFailedSync(t, 1, 30, 20)
	first := w.log.view.Load().segments[0].File.Path()
	w.fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpSync || (op.Kind == memfs.OpWrite && op.Name == first) {
			t.Errorf("%v of %s", op.Kind, op.Name)
		}
		return nil
	})
	for more := true; more; {
		var err error
		more, err = w.log.WriteAgain()
		must(t, err)
	}
	if lost := w.fsys.DropCache(); lost != nil {
		t.Errorf("an empty cache has cost parts of %q", lost)
	}
}

// TestCacheDroppedBeforeWriteAgain empties the cache right after the recovery. The lost batches
// must not count as synced, and the next recovery must end the log before them.
func TestCacheDroppedBeforeWriteAgain(t *testing.T) {
	w := afterFailedSync(t, 1, 3, 2)
	synced := w.log.RecoveryPoint()
	if lost := strings.Join(w.fsys.DropCache(), " "); !strings.Contains(lost, path.Base(w.log.view.Load().active().File.Path())) {
		t.Fatalf("only %s is lost", lost)
	}
	err := w.log.Flush(w.end())
	if _, corrupt := errors.AsType[*logfile.CorruptError](err); !corrupt || w.log.RecoveryPoint() != synced || w.dir.Err() != nil {
		t.Fatalf("the sync returns %v, and moves the recovery point from %d to %d; directory: %v", err, synced, w.log.RecoveryPoint(), w.dir.Err())
	}
	w.fsys = w.fsys.Restart()
	must(t, w.open())
	if w.log.EndOffset() != synced || w.log.Damage() != nil {
		t.Errorf("the log ends at %d, want %d; damage %v", w.log.EndOffset(), synced, w.log.Damage())
	}
}

// TestWriteAgainFindsLostPage is like the last test, for an idle log. The repair must hear of it.
func TestWriteAgainFindsLostPage(t *testing.T) {
	w := afterFailedSync(t, 1, 3, 2)
	w.fsys.DropCache()
	if _, err := w.log.WriteAgain(); !errors.Is(err, ErrFailed) || len(w.dir.repairQueue.suspects(w.log)) == 0 {
		t.Errorf("the error is %v, and the suspects are %v", err, w.dir.repairQueue.suspects(w.log))
	}
}

// TestWriteAgainWithoutSpace has a file system that needs space for an overwrite.
func TestWriteAgainWithoutSpace(t *testing.T) {
	w := afterFailedSync(t, 1, 3, 2)
	w.fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpWrite {
			return syscall.ENOSPC
		}
		return nil
	})
	if more, err := w.log.WriteAgain(); !more || !vfs.NoSpace(err) || w.log.Err() != nil {
		t.Fatalf("more %v, error %v, log %v", more, err, w.log.Err())
	}
	w.fsys.SetFault(nil)
	must(t, w.log.Flush(w.end()))
	if lost := w.fsys.DropCache(); lost != nil {
		t.Errorf("the disk lacks parts of %q", lost)
	}
}

// TestRebootNeedsNoWriteAgain checks which starts overwrite the records above the checkpoint. They
// may have been acknowledged, so a start after a reboot must leave them alone.
func TestRebootNeedsNoWriteAgain(t *testing.T) {
	w := newWorld(t, 1, smallSegments())
	must(t, w.open())
	f := func(what string, end func(), want bool) {
		t.Helper()
		must(t, w.append(), w.log.Flush(w.end()))
		end()
		must(t, w.open())
		if again := !w.log.inherited.done(); again != want {
			t.Errorf("after %s, records are written again: %v", what, again)
		}
	}
	reboot, kill := func() { w.fsys = w.fsys.Crash(w.rng) }, func() { w.fsys = w.fsys.Restart() }
	f("a kill", kill, true)
	f("a reboot", reboot, false)
	f("a reboot and a kill", kill, true)
	f("a stop, a reboot and another program's crash", func() {
		must(t, w.dir.Close(1))
		reboot()
		must(t, w.fsys.Remove("data/d/"+logfile.CleanShutdownFile))
	}, true)
}
