package osfs

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/vfs"
)

var waysToAsk = map[string]pageCache{"cachestat": byCachestat, "mincore": byMincore, "read or mincore": byReadOrMincore}

// halfCached returns a file of 8 MiB whose first half has just been written. The rest is a hole.
func halfCached(t testing.TB, way string) vfs.File {
	f, err := New(t.TempDir()).Create("f")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	if _, err = f.WriteAt(make([]byte, 4<<20), 0); err == nil {
		err = f.Truncate(8 << 20)
	}
	if err != nil {
		t.Fatal(err)
	}
	fd, _ := f.Fd()
	if cached, err := waysToAsk[way](fd, 0, 1); !cached || err != nil {
		if why := excuse(t, way, fd, err); why != "" {
			t.Skipf("%s doesn't work here: %s", way, why)
		}
		t.Fatalf("%s should work here, but doesn't find a written page: %v", way, err)
	}
	return f
}

// excuse returns why a call may fail on this machine, or "" if it must work.
func excuse(t testing.TB, way string, fd uintptr, failure error) string {
	var stat unix.Statfs_t
	if err := unix.Fstatfs(int(fd), &stat); err != nil {
		t.Fatal(err)
	}
	switch uint32(stat.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
	case unix.OVERLAYFS_SUPER_MAGIC:
		if way == "cachestat" {
			return "it sees nothing through overlayfs"
		}
	default:
		return "the file system may have a cache of its own"
	}
	if refused := errors.Is(failure, unix.ENOSYS) || errors.Is(failure, unix.EPERM); way != "cachestat" || !refused {
		return ""
	}
	if slices.Compare(kernelVersion(t), []int{6, 5}) < 0 {
		return "it needs Linux 6.5"
	}
	if mode, _ := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0); mode == unix.SECCOMP_MODE_FILTER {
		return "seccomp refuses it"
	}
	return ""
}

func kernelVersion(t testing.TB) []int {
	var name unix.Utsname
	var major, minor int
	err := unix.Uname(&name)
	if err == nil {
		_, err = fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &major, &minor)
	}
	if err != nil {
		t.Fatal(err)
	}
	return []int{major, minor}
}

func TestPageCache(t *testing.T) {
	for name, cache := range waysToAsk {
		t.Run(name, func(t *testing.T) {
			f := halfCached(t, name)
			if !cache.Has(f, 4095, 4097) || !cache.Has(f, 1, 4<<20) {
				t.Error("written pages are missing")
			}
			if cache.Has(f, 1, 7<<20) {
				t.Error("pages that were never read are cached")
			}
			if err := cache.Load(f, 7<<20+1, 8<<20); err != nil {
				t.Error(err)
			}
			if cache.Load(f, 8<<20, 9<<20) == nil {
				t.Error("loaded bytes beyond the end")
			}
		})
	}
}

func TestMincoreCanSayNo(t *testing.T) {
	if !canSayNo(resident) {
		t.Error("this kernel's mincore would not be used")
	}
	if canSayNo(func(unsafe.Pointer, int64) (bool, error) { return true, nil }) {
		t.Error("a mincore that calls every page resident would be used")
	}
}

func BenchmarkPageCacheHas(b *testing.B) {
	for name, cache := range waysToAsk {
		for size, bytes := range map[string]int64{"4K": 4 << 10, "1M": 1 << 20} {
			b.Run(name+"/"+size, func(b *testing.B) {
				f := halfCached(b, name)
				b.ReportAllocs()
				for b.Loop() {
					cache.Has(f, 0, bytes)
				}
			})
		}
	}
}
