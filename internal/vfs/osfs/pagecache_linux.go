package osfs

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/vfs"
)

// pageCache implements vfs.PageCache with one way to ask whether a range is cached.
type pageCache func(fd uintptr, from, to int64) (bool, error)

var pageSize = int64(os.Getpagesize())

// FindPageCache returns the page cache of the file system with this file, which must not be empty.
// It reads the file, and takes the first system call that then finds it cached. cachestat needs
// Linux 6.5, may be refused by seccomp, and sees nothing through overlayfs. The result is nil if no
// call works, as on a file system with a cache of its own.
func FindPageCache(fsys vfs.FS, sample string) vfs.PageCache {
	f, err := fsys.Open(sample, vfs.ReadOnly)
	if err != nil {
		return nil
	}
	defer f.Close() //nolint:errcheck // only read
	fd, ok := f.Fd()
	if !ok {
		return nil
	}
	if _, err := f.ReadAt(make([]byte, 1), 0); err != nil {
		return nil
	}
	if cached, err := byCachestat(fd, 0, 1); cached && err == nil {
		return pageCache(byCachestat)
	}
	if cached, err := byMincore(fd, 0, 1); cached && err == nil && canSayNo(resident) {
		return pageCache(byReadOrMincore)
	}
	return nil
}

// canSayNo reports whether a page that was never touched counts as missing. gVisor's mincore calls
// every page resident, so each large read would pay for a mapping, and learn nothing.
//
// The page isn't one of the sample, because Linux too calls all pages of a file resident if the
// process may not write it.
func canSayNo(resident func(mapped unsafe.Pointer, pages int64) (bool, error)) bool {
	mapped, err := unix.MmapPtr(-1, 0, nil, uintptr(pageSize), unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return false
	}
	defer unix.MunmapPtr(mapped, uintptr(pageSize)) //nolint:errcheck // never touched
	yes, err := resident(mapped, 1)
	return !yes && err == nil
}

func (ask pageCache) Has(f vfs.File, from, to int64) bool {
	fd, ok := f.Fd()
	if !ok {
		return true
	}
	cached, err := ask(fd, from, to)
	return cached || err != nil
}

// adviceBytes is Linux's default readahead. It may ignore the part of an advice beyond that.
const adviceBytes = 128 << 10

// Load gives advice, because a plain read would start the kernel's own readahead, which no gate
// limits. It then waits for the pages by reading single bytes.
func (pageCache) Load(f vfs.File, from, to int64) error {
	fd, ok := f.Fd()
	for at := from; ok && at < to; at += adviceBytes {
		_ = unix.Fadvise(int(fd), at, to-at, unix.FADV_WILLNEED) // the reader manages without it
	}
	var one [1]byte
	for at := to - 1; at >= from; at -= adviceBytes {
		if _, err := f.ReadAt(one[:], at); err != nil {
			return err
		}
	}
	return nil
}

func pagesOf(from, to int64) int64 { return (to-1)/pageSize - from/pageSize + 1 }

func byCachestat(fd uintptr, from, to int64) (bool, error) {
	var stat unix.Cachestat_t
	err := unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(from), Len: uint64(to - from)}, &stat, 0)
	return int64(stat.Cache) >= pagesOf(from, to), err
}

// smallRange is the size up to which a mapping would take longer than the read itself.
const smallRange = 128 << 10

// byReadOrMincore judges a small range by its last byte. If that is missing, the kernel begins to
// read it. The read also fails if a writer has the file's lock, so only a success is an answer.
func byReadOrMincore(fd uintptr, from, to int64) (bool, error) {
	if to-from <= smallRange && readsAtOnce(fd, to-1) {
		return true, nil
	}
	return byMincore(fd, from, to)
}

// readsAtOnce is unix.Preadv2 for one byte, without its allocation. A segment's positions fit the
// lower half of the offset.
func readsAtOnce(fd uintptr, at int64) bool {
	var one byte
	vector := unix.Iovec{Base: &one, Len: 1}
	n, _, errno := unix.Syscall6(unix.SYS_PREADV2, fd, uintptr(unsafe.Pointer(&vector)), 1, uintptr(at), 0, unix.RWF_NOWAIT)
	return errno == 0 && n == 1
}

func byMincore(fd uintptr, from, to int64) (bool, error) {
	from -= from % pageSize
	mapped, err := unix.MmapPtr(int(fd), from, nil, uintptr(to-from), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return false, err
	}
	defer unix.MunmapPtr(mapped, uintptr(to-from)) //nolint:errcheck // never touched
	return resident(mapped, pagesOf(from, to))
}

// resident asks mincore whether all pages of a mapping are in memory.
func resident(mapped unsafe.Pointer, pages int64) (bool, error) {
	var states [512]byte
	for done := int64(0); done < pages; done += int64(len(states)) {
		n := min(pages-done, int64(len(states)))
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(mapped)+uintptr(done*pageSize), uintptr(n*pageSize), uintptr(unsafe.Pointer(&states)))
		if errno != 0 {
			return false, errno
		}
		for _, state := range states[:n] {
			if state&1 == 0 {
				return false, nil
			}
		}
	}
	return true, nil
}
