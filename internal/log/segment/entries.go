package segment

import (
	"bytes"
	"io"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// entryFile is the offset index or the time index of a segment. Its entries have a fixed size and
// are sorted. The newest entries are buffered in memory, and written when the buffer is full or the
// segment is flushed. If a crash loses them, recovery rebuilds the index. Older entries are read
// from the file, which is not mapped into memory.
type entryFile struct {
	file  *disk.File
	width int // size of an entry in bytes

	count  int // number of entries
	stored int // number of entries, from the start, that are in the file
	// tail contains the last entries, from entry count - len(tail)/width onward. It includes at
	// least all entries that aren't stored.
	tail []byte
	hold bool // don't write anything before replace
	// stale is set if the file may differ from these entries. The next write checks it and corrects
	// it.
	stale bool
}

// TailEntries is the maximum length of the tail before it is written. That many entries cover half
// a megabyte of log or more, and take 2.5 KiB of memory for both indexes. The buffer must be small
// because thousands of partitions may be written to at the same time.
const TailEntries = 128

func (e *entryFile) append(entry []byte) error {
	if len(e.tail) >= TailEntries*e.width && !e.hold {
		if err := e.write(); err != nil {
			return err
		}
		keep := TailEntries / 2 * e.width
		e.tail = e.tail[:copy(e.tail, e.tail[len(e.tail)-keep:])]
	}
	e.tail = append(e.tail, entry...)
	e.count++
	return nil
}

// write writes the buffered entries to the file.
func (e *entryFile) write() error {
	if e.stored == e.count && !e.stale {
		return nil
	}
	f, err := e.file.Use()
	if err != nil {
		return err
	}
	defer e.file.Release()
	if e.stale {
		same, err := e.matches(f)
		if err == nil && !same {
			err = f.Truncate(0)
		}
		if err != nil {
			return err
		}
		e.stale = false
		if same {
			e.stored = e.count
			return nil
		}
	}
	from := len(e.tail) - (e.count-e.stored)*e.width
	if _, err := f.WriteAt(e.tail[from:], int64(e.stored)*int64(e.width)); err != nil {
		return err
	}
	e.stored = e.count
	return nil
}

// matches reports whether the file contains exactly the entries in tail, which must be complete.
func (e *entryFile) matches(f vfs.File) (bool, error) {
	size, err := f.Size()
	if err != nil || size != int64(len(e.tail)) {
		return false, err
	}
	b := make([]byte, size)
	if err := ReadFull(f, b, 0); err != nil {
		return false, err
	}
	return bytes.Equal(b, e.tail), nil
}

// replace atomically replaces the file with the entries in tail, which must be complete. It is used
// for an index that recovery would trust after the next crash.
func (e *entryFile) replace(fs vfs.FS) error {
	name := e.file.Path()
	slash := strings.LastIndexByte(name, '/')
	if err := vfs.WriteFileAtomic(fs, name[:slash], name[slash+1:], e.tail); err != nil {
		return err
	}
	e.stored, e.tail, e.hold = e.count, nil, false
	return nil
}

// pages contains buffers for searches in an index file.
var pages = sync.Pool{New: func() any { return new([4096]byte) }}

// entry contains the raw bytes of an index entry.
type entry [logfile.TimeEntrySize]byte

// find returns the last entry for which atMost is true, and its number, or -1 if there is none.
// atMost must be true for a prefix of the entries and false for the rest.
func (e *entryFile) find(atMost func(entry []byte) bool) (found entry, i int, err error) {
	w := e.width
	inTail := len(e.tail) / w
	low := e.count - inTail // number of the tail's first entry
	if inTail > 0 && (low == 0 || atMost(e.tail[:w])) {
		lo, hi := 0, inTail // the number of entries with atMost true is in [lo, hi]
		for lo < hi {
			mid := int(uint(lo+hi) >> 1)
			if atMost(e.tail[mid*w : mid*w+w]) {
				lo = mid + 1
			} else {
				hi = mid
			}
		}
		if lo == 0 {
			return found, -1, nil
		}
		copy(found[:], e.tail[(lo-1)*w:lo*w])
		return found, low + lo - 1, nil
	}
	if low == 0 {
		return found, -1, nil
	}
	f, err := e.file.Use()
	if err != nil {
		return found, 0, err
	}
	defer e.file.Release()
	page := pages.Get().(*[4096]byte)
	defer pages.Put(page)
	lo, hi := 0, low // as above
	fits := len(page)/w - 1
	for hi-lo > fits {
		mid := int(uint(lo+hi) >> 1)
		if err := ReadFull(f, page[:w], int64(mid)*int64(w)); err != nil {
			return found, 0, err
		}
		if atMost(page[:w]) {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	from := max(lo-1, 0) // atMost is true for entry lo-1, if there is one
	if err := ReadFull(f, page[:(hi-from)*w], int64(from)*int64(w)); err != nil {
		return found, 0, err
	}
	n := 0
	for n < hi-from && atMost(page[n*w:n*w+w]) {
		n++
	}
	if n == 0 {
		return found, -1, nil
	}
	copy(found[:], page[(n-1)*w:n*w])
	return found, from + n - 1, nil
}

// at returns entry i.
func (e *entryFile) at(i int) (found entry, err error) {
	if first := e.count - len(e.tail)/e.width; i >= first {
		copy(found[:], e.tail[(i-first)*e.width:(i-first+1)*e.width])
		return found, nil
	}
	f, err := e.file.Use()
	if err != nil {
		return found, err
	}
	defer e.file.Release()
	page := pages.Get().(*[4096]byte)
	defer pages.Put(page)
	err = ReadFull(f, page[:e.width], int64(i)*int64(e.width))
	copy(found[:], page[:e.width])
	return found, err
}

// all returns the bytes of all entries.
func (e *entryFile) all() ([]byte, error) {
	b := make([]byte, e.count*e.width)
	inFile := len(b) - len(e.tail)
	copy(b[inFile:], e.tail)
	if inFile == 0 {
		return b, nil
	}
	f, err := e.file.Use()
	if err != nil {
		return nil, err
	}
	defer e.file.Release()
	return b, ReadFull(f, b[:inFile], 0)
}

// truncate keeps the first n entries.
func (e *entryFile) truncate(n int) error {
	if n >= e.count {
		return nil
	}
	if first := e.count - len(e.tail)/e.width; n >= first {
		e.tail = e.tail[:(n-first)*e.width]
	} else {
		e.tail = e.tail[:0]
	}
	e.count = n
	if e.stored <= n {
		return nil
	}
	e.stored = n
	f, err := e.file.Use()
	if err != nil {
		return err
	}
	defer e.file.Release()
	return f.Truncate(int64(n) * int64(e.width))
}

// cool frees the memory of the tail if all of its entries are stored.
func (e *entryFile) cool() {
	if e.stored == e.count {
		e.tail = nil
	}
}

// ReadFull reads len(p) bytes. It fails if the file ends before that.
func ReadFull(f io.ReaderAt, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if n == len(p) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// load determines the number of entries in an existing index file. If Kafka crashes, its
// preallocated index has trailing zeros, and the index of __cluster_metadata always has them. set
// returns false for such an empty entry.
func (e *entryFile) load(set func(entry []byte) bool) error {
	size, err := e.file.Size()
	if err != nil {
		return err
	}
	if size%int64(e.width) != 0 {
		return logfile.CorruptAt(e.file.Path(), -1, "size %d is not a multiple of %d", size, e.width)
	}
	n := int(size / int64(e.width))
	if n == 0 {
		return nil
	}
	f, err := e.file.Use()
	if err != nil {
		return err
	}
	defer e.file.Release()
	var buf [logfile.TimeEntrySize]byte
	if err := ReadFull(f, buf[:e.width], int64(n-1)*int64(e.width)); err != nil {
		return err
	}
	if !set(buf[:e.width]) && (n > 1 || e.width == logfile.OffsetEntrySize) {
		lo, hi := 0, n-1
		for lo < hi {
			mid := int(uint(lo+hi) >> 1)
			if err := ReadFull(f, buf[:e.width], int64(mid)*int64(e.width)); err != nil {
				return err
			}
			if set(buf[:e.width]) {
				lo = mid + 1
			} else {
				hi = mid
			}
		}
		n = lo
	}
	e.count, e.stored = n, n
	return nil
}

// sound returns the length of the valid prefix of an index file, in entries. It stops at the first
// entry for which good returns false and doesn't modify e.
func (e *entryFile) sound(good func(entry []byte) bool) (n int, err error) {
	f, err := e.file.Use()
	if err != nil {
		return 0, err
	}
	defer e.file.Release()
	pooled := chunks.Get().(*[]byte)
	defer chunks.Put(pooled)
	buf := (*pooled)[:len(*pooled)/e.width*e.width]
	for off := int64(0); ; {
		m, err := f.ReadAt(buf, off)
		if err != nil && err != io.EOF {
			return 0, err
		}
		for b := buf[:m]; len(b) >= e.width; b = b[e.width:] {
			if !good(b[:e.width]) {
				return n, nil
			}
			n++
		}
		if m < len(buf) {
			return n, nil
		}
		off += int64(m)
	}
}

// shorten truncates the file to its first n entries.
func (e *entryFile) shorten(n int) error {
	e.count, e.stored, e.tail = n, n, nil
	f, err := e.file.Use()
	if err != nil {
		return err
	}
	defer e.file.Release()
	return f.Truncate(int64(n) * int64(e.width))
}
