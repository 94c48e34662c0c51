package replica

import (
	"errors"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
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
	w.fsys.SetFault(func(vfs.Op) error { return syscall.EIO })
	appendTo(t, r, 1, batch(t, 1, 0, -1, 0))
	w.assigned = nil
	if r.HandOver(); !errors.Is(w.dir.Err(), syscall.EIO) || len(w.assigned) != 1 {
		t.Errorf("reported %v for a directory with the error %v", w.assigned, w.dir.Err())
	}
}

// Other controllers elect a repaired replica only at its second report.
func TestRepairedWithoutLeader(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	w.place(-1, extension.IncompleteDir(0))
	w.set.incomplete[r] = &incomplete{dir: extension.IncompleteDir(0)}
	w.set.ReviewIncomplete()
	w.place(-1, w.dir.ID)
	if w.set.ReviewIncomplete(); len(w.assigned) != 1 || len(w.set.incomplete) != 0 {
		t.Errorf("reported %v after the metadata had the directory, and kept %v", w.assigned, w.set.incomplete)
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
	if w.set.RefuseFailed(); r.Stopped() || accept == nil {
		t.Fatal("the log was given to the repair before the controller knew")
	}
	accept()
	if w.set.RefuseFailed(); !r.Stopped() {
		t.Error("the log still waits")
	}
}
