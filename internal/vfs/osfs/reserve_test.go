package osfs

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/vfs"
)

// Connections take every descriptor that becomes free. Files must still be opened, again and again.
func TestReserve(t *testing.T) {
	fsys := New(t.TempDir())
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 100, Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	var taken []int
	defer func() {
		for reserve.spend() {
		}
		reserve.spent.Store(0)
		for _, fd := range taken {
			_ = unix.Close(fd)
		}
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			t.Error(err)
		}
	}()
	takeAll := func() error {
		for {
			fd, err := unix.Open(os.DevNull, unix.O_RDONLY, 0)
			if err != nil {
				return nil
			}
			taken = append(taken, fd)
		}
	}
	Reserve()
	for range 2 * reserved {
		err := errors.Join(takeAll(), fsys.Mkdir("d"), vfs.BeginAtomic(fsys, "d/f", nil), takeAll(), fsys.SyncDir("d"), takeAll())
		_, listed := fsys.List("d")
		_, read := fsys.ReadFile("d/f.tmp", 1)
		if err := errors.Join(err, listed, read, takeAll(), fsys.RemoveAll("d")); err != nil {
			t.Fatal(err)
		}
	}
}
