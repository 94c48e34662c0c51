package replica

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func (w *world) place(leader int32, dir kafka.DirectoryID) {
	w.t.Helper()
	w.assigned = nil
	w.apply(change(1, 0, func(r *schema.PartitionChangeRecord) {
		r.Leader, r.Directories = leader, []kafka.DirectoryID{dir, kafka.DirUnassigned}
	}))
}

// The controller can't tell which incomplete replicas were in a failed directory.
func TestIncompleteLeaderInFailedDirectory(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	w.place(self, extension.IncompleteDir(0))
	w.fsys.SetFault(func(memfs.Op) error { return syscall.EIO })
	appendTo(t, r, 1, batch(t, 1, 0, -1, 0))
	w.assigned = nil
	r.HandOver()
	if !errors.Is(w.dir.Err(), syscall.EIO) || len(w.assigned) != 1 {
		t.Errorf("reported %v for a directory with the error %v", w.assigned, w.dir.Err())
	}
}

// Other controllers elect a repaired replica only at its second report.
func TestRepairedWithoutLeader(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	w.place(-1, extension.IncompleteDir(0))
	w.set.ledger.BeginLack(r.key(), 0)
	w.set.Review(t0)
	w.place(-1, w.dir.ID)
	w.set.Review(t0)
	if len(w.assigned) != 1 || len(w.set.ledger.Lacking()) != 0 {
		t.Errorf("reported %v after the metadata had the directory, and kept %v", w.assigned, w.set.ledger.Lacking())
	}
}

// Its last fetch may be about to bring it into the ISR, although a repair can shorten its log.
func TestFailedFollowerOutsideTheISRIsFenced(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = 2, []int32{2} }))
	var accept func()
	w.set.opts.Assigned = func(_ kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func()) {
		if dir == kafka.DirLost {
			accept = accepted
		}
	}
	r.Fail(logfile.CorruptAt("segment", 0, "damaged"))
	w.set.RefuseFailed()
	if r.Stopped() || accept == nil {
		t.Fatal("the log was given to the repair before the controller knew")
	}
	accept()
	w.set.RefuseFailed()
	if !r.Stopped() {
		t.Error("the log still waits")
	}
}

// The kind of a loss must survive restarts, although the first one overwrites the checkpoints.
func TestKindOfLostEnd(t *testing.T) {
	f := func(name string, want candidacy.Loss, before func(*world, *storage.Log) error) {
		t.Helper()
		w := newWorld(t)
		r := w.led()
		appendTo(t, r, 1, batch(t, 3, 0, -1, 0))
		l := r.Log()
		if err := errors.Join(before(w, l), w.dir.Checkpoints().WriteHighWatermarks()); err != nil {
			t.Fatal(err)
		}
		w.fsys = w.fsys.Crash(rand.New(rand.NewPCG(1, 1)))
		if err := errors.Join(w.fsys.RemoveAll(l.Path()+"/"+logfile.SegmentName(3, logfile.LogSuffix)),
			vfs.WriteFileAtomic(w.fsys, l.Path(), logfile.SegmentName(0, logfile.LogSuffix), nil)); err != nil {
			t.Fatal(err)
		}
		for _, start := range []func(){w.open, w.restart} {
			start()
			if l := w.dir.Log(r.partition); l.Health().MissingEnd() != 3 || lossOf(l) != want {
				t.Errorf("%s: loss %d up to %d, want %d", name, lossOf(l), l.Health().MissingEnd(), want)
			}
		}
	}
	f("no sync", candidacy.UnsyncedTail, func(*world, *storage.Log) error { return nil })
	f("below the recovery point", candidacy.SyncedEnd, func(w *world, l *storage.Log) error {
		return errors.Join(l.Flush(3), w.dir.Checkpoints().WriteRecoveryPoints())
	})
	f("in a listed segment", candidacy.SyncedEnd, func(_ *world, l *storage.Log) error {
		_, err := l.Seal(t0)
		return errors.Join(err, l.Flush(3))
	})
	f("flush.messages=1", candidacy.SyncedEnd, func(w *world, _ *storage.Log) error {
		w.config.Log.FlushMessages = 1
		return nil
	})
}

// The log is in another directory than the metadata says, and the broker is unfenced before the
// controller knows. The election then needs a second report.
func TestOtherDirectoryWithoutLeader(t *testing.T) {
	w := newWorld(t)
	w.led(2)
	w.place(-1, kafka.DirectoryID{1})
	w.place(-1, w.dir.ID)
	if len(w.assigned) != 1 {
		t.Errorf("reported %v after the metadata had the directory", w.assigned)
	}
}
