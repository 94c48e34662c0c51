package osfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlockSize(t *testing.T) {
	f := func(st unix.Statfs_t, want int64) {
		t.Helper()
		if got := blockSize(&st); got != want {
			t.Errorf("Bsize %d, Frsize %d: %d, want %d", st.Bsize, st.Frsize, got, want)
		}
	}
	f(unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}, 4096)
	f(unix.Statfs_t{Bsize: 4096}, 4096)
}
