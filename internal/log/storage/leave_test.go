package storage

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestLeave tests a process that registers and exits before it opens the logs. The logs should
// remain clean, and the controller should be able to see that.
func TestLeave(t *testing.T) {
	fsys := memfs.New()
	if err := newDir(t, fsys).Close(5); err != nil {
		t.Fatal(err)
	}
	open := func() *Dir { // doesn't call Begin, unlike newDir
		t.Helper()
		d, err := OpenDir("d", Options{FS: fsys, Files: NewFiles(fsys, 10)})
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	f := func(begin bool, epoch kafka.BrokerEpoch, wantClean bool, want kafka.BrokerEpoch) {
		t.Helper()
		d := open()
		if begin {
			if err := d.Begin(); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.AbandonAtStart(epoch); err != nil {
			t.Fatal(err)
		}
		d = open()
		if clean, epoch := d.Clean(); clean != wantClean || (clean && epoch != want) {
			t.Errorf("clean %v with broker epoch %d, want %v with %d", clean, epoch, wantClean, want)
		}
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
	}
	f(false, 9, true, 9)
	f(false, -1, true, 9) // -1 means that the process hasn't registered
	f(true, 12, false, 0)
	f(false, 15, false, 0)
}
