package disk

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func TestDefaultReserve(t *testing.T) {
	d := &Space{configured: -1}
	for total, want := range map[int64]int64{16 << 20: 4 << 20, 64 << 20: 8 << 20, 1 << 30: 32 << 20, 14 << 30: 448 << 20, 10 << 40: 1 << 30} {
		if got := d.reserveOf(total); got != want || (total > 256<<20 && resumeAt(got) >= total/20) {
			t.Errorf("a disk of %d bytes: reserve %d, want %d; resumes at %d", total, got, want, resumeAt(got))
		}
	}
}

// noAllocate is a file system on which Allocate makes a hole.
type noAllocate struct {
	vfs.FS
}

type sparseInfo struct{ fs.FileInfo }

func (sparseInfo) Sys() any { return &syscall.Stat_t{} }

func (n noAllocate) Stat(name string) (fs.FileInfo, error) {
	info, err := n.FS.Stat(name)
	return sparseInfo{info}, err
}

func TestReserveFileWithoutAllocate(t *testing.T) {
	fsys := memfs.New()
	if err := holdSpace(noAllocate{fsys}, "f", 0, 200_000); err != nil {
		t.Fatal(err)
	}
	if b, err := fsys.ReadFile("f", 1<<20); err != nil || len(b) != 200_000 || strings.Count(string(b), "\x00") > 2000 {
		t.Errorf("%d bytes, %d zeros, %v", len(b), strings.Count(string(b), "\x00"), err)
	}
}
