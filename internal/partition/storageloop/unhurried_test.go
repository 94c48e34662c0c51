package storageloop

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestWritesNewEpochs begins an epoch in many logs at once. That must not touch the disk. The files
// must follow within seconds, and then the directory must be idle again.
func TestWritesNewEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := memfs.New()
		d := openDir(t, fsys, "d")
		defer d.Close(1)
		for p := range int32(200) {
			l, err := d.Create(kafka.TopicPartition{Topic: "t", Partition: p}, kafka.TopicID{1}, storage.DefaultConfig(), time.Now())
			must.Succeed(t, err)
			appendTo(t, l, 1, 0)
		}
		loop := New(Options{Dirs: []*storage.Dir{d}, Log: quiet})
		defer loop.Stop()
		loop.Start()
		f := func(epoch kafka.LeaderEpoch, want string) {
			t.Helper()
			synctest.Wait()
			before := fsys.Ops()
			for _, l := range d.Logs() {
				must.Succeed(t, l.AssignEpoch(epoch, l.EndOffset()))
			}
			if calls := fsys.Ops() - before; calls > 0 {
				t.Errorf("the change of leaders has made %d calls to the disk", calls)
			}
			pass(3 * time.Second)
			for _, l := range d.Logs() {
				if got := text(t, fsys, l.Path()+"/"+logfile.EpochsFile); got != want {
					t.Fatalf("%v has %q, want %q", l.Partition(), got, want)
				}
			}
		}
		f(0, "0\n1\n0 0\n") // the epoch of the records
		f(3, "0\n2\n0 0\n3 1\n")
		f(4, "0\n2\n0 0\n4 1\n")
		if left := d.PendingWork().TakeNewEpochs(); len(left) > 0 {
			t.Errorf("%d logs are still in line", len(left))
		}
	})
}

// TestWritesAgainAfterStart restarts after a failed sync. The records must be safe from an emptied
// cache long before their next sync.
func TestWritesAgainAfterStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := memfs.New()
		l, err := openDir(t, fsys, "d").Create(kafka.TopicPartition{Topic: "t"}, kafka.TopicID{1}, storage.DefaultConfig(), time.Now())
		must.Succeed(t, err)
		appendTo(t, l, 1, 0)
		fsys.SetFault(memfs.FailNth(1, syscall.EIO, func(op memfs.Op) bool { return op.Kind == memfs.OpSync }))
		if l.Flush(l.EndOffset()) == nil {
			t.Fatal("the sync has not failed")
		}

		fsys = fsys.Restart()
		d := openDir(t, fsys, "d")
		defer d.Close(1)
		l, _, err = d.Open(logfile.PartitionDir{Partition: l.Partition(), Name: "t-0"}, storage.DefaultConfig(), time.Now())
		must.Succeed(t, err)
		loop := New(Options{Dirs: []*storage.Dir{d}, Log: quiet})
		defer loop.Stop()
		loop.Start()
		synctest.Wait()
		if lost := fsys.DropCache(); lost != nil || l.EndOffset() != 1 {
			t.Errorf("the log ends at %d, and an empty cache has cost parts of %q", l.EndOffset(), lost)
		}
	})
}
