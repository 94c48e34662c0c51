package osfs

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// entry is a directory entry.
type entry struct {
	dir  string
	name string
	kind fs.FileMode
}

func (e *entry) Name() string               { return e.name }
func (e *entry) IsDir() bool                { return e.kind.IsDir() }
func (e *entry) Type() fs.FileMode          { return e.kind }
func (e *entry) Info() (fs.FileInfo, error) { return os.Lstat(filepath.Join(e.dir, e.name)) }
func (e *entry) String() string             { return fs.FormatDirEntry(e) }

// listings contains buffers for getdents. A buffer is many times larger than a typical partition
// directory needs.
var listings = sync.Pool{New: func() any { b := make([]byte, 32<<10); return &b }}

// list is equivalent to os.ReadDir at half the cost. At startup the directory of every partition is
// listed, and there may be 100,000 of them. list makes four system calls and a handful of
// allocations, regardless of the number of names.
func list(path string) ([]fs.DirEntry, error) {
	fd, err := openFd(path, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	defer closeFd(fd)
	pooled := listings.Get().(*[]byte)
	defer listings.Put(pooled)
	var entries []entry
	for {
		n, err := retry(func() (int, error) { return unix.Getdents(fd, *pooled) })
		if err != nil {
			return nil, &fs.PathError{Op: "readdirent", Path: path, Err: err}
		}
		if n == 0 {
			break
		}
		if entries, err = appendEntries(entries, path, (*pooled)[:n]); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.name, b.name) })
	out := make([]fs.DirEntry, len(entries))
	for i := range entries {
		out[i] = &entries[i]
	}
	return out, nil
}

// appendEntries parses the output of getdents64: records consisting of inode, offset (8 bytes
// each), record length (2), type (1), and the zero-padded name, in native byte order.
func appendEntries(entries []entry, path string, buf []byte) ([]entry, error) {
	const header = int(unsafe.Offsetof(unix.Dirent{}.Name))
	names, count := 0, 0
	for b := buf; len(b) > 0; b = b[binary.NativeEndian.Uint16(b[16:]):] {
		names += int(binary.NativeEndian.Uint16(b[16:])) - header
		count++
	}
	all := make([]byte, 0, names) // one string for all names is cheaper for the GC
	entries = slices.Grow(entries, count)
	for b := buf; len(b) > 0; b = b[binary.NativeEndian.Uint16(b[16:]):] {
		name := b[header:binary.NativeEndian.Uint16(b[16:])]
		name = name[:max(bytes.IndexByte(name, 0), 0)]
		if s := string(name); s == "." || s == ".." {
			continue
		}
		start := len(all)
		all = append(all, name...)
		e := entry{dir: path, name: unsafe.String(unsafe.SliceData(all[start:]), len(name))}
		switch b[18] {
		case unix.DT_REG:
		case unix.DT_DIR:
			e.kind = fs.ModeDir
		default: // including DT_UNKNOWN, from file systems that don't report the type
			st, err := os.Lstat(filepath.Join(path, e.name))
			if os.IsNotExist(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			e.kind = st.Mode().Type()
		}
		entries = append(entries, e)
	}
	return entries, nil
}
