package storage

// This file manages the reserve file, and repeats the calls that failed for lack of space.

import (
	"errors"
	"math/rand/v2"
	"path"
	"slices"

	"github.com/highwater/highwater/internal/vfs"
)

// ReserveFile is the name of the file that holds space in a log directory. Its content has no
// meaning. Kafka ignores it.
const ReserveFile = ".highwater-reserve"

const (
	// piece is how much the reserve file gives up beyond the size of a failed write. It is small,
	// because the program that has filled the disk may take the rest. The value is a guess.
	piece = 32 << 10
	// maxProbe limits the space that probe takes for a moment.
	maxProbe = 4 << 20
)

// reserveFileSize returns how much to hold for a directory with that many logs. A stop and a start
// write a few blocks for each log.
func reserveFileSize(reserve int64, logs int) int64 {
	return min(int64(4+logs/64)<<20, reserve/2)
}

// rawFS returns the file system without the retries of sparing.
func (d *Dir) rawFS() vfs.FS { return d.o.FS.(sparing).FS }

// openRoom finds the reserve file of the previous process. It changes nothing on the disk.
func (d *Dir) openRoom() {
	if d.o.Reserve != 0 {
		d.measure()
	}
	if st, err := d.o.FS.Stat(d.path + "/" + ReserveFile); err == nil {
		d.room.held.Store(vfs.Allocated(st))
	}
	d.o.Files.add(d)
}

func (d *Dir) closeRoom() {
	d.o.Files.remove(d)
	d.room.mu.Lock()
	defer d.room.mu.Unlock()
	d.room.closed = true
}

// restoreReserveFile makes the file hold between want and most bytes, and reports whether it tried
// to change it. It leaves as much space free as it takes. After an error, a later call retries.
func (d *Dir) restoreReserveFile(want, most, free int64) bool {
	r := &d.room
	r.mu.Lock()
	defer r.mu.Unlock()
	name, held := d.path+"/"+ReserveFile, r.held.Load()
	if held > 0 {
		// An operator who needs space may have removed it.
		if st, err := d.rawFS().Stat(name); err == nil || isNotExist(err) {
			if held = 0; err == nil {
				held = min(st.Size(), r.held.Load())
			}
			r.held.Store(held)
		}
	}
	if free < 2*(want-held) {
		want = min(want, (held+free)/2/piece*piece)
	}
	switch {
	case r.closed:
		return false
	case held > most:
		return d.shrinkLocked(most)
	case held >= want:
		return false
	}
	if holdSpace(d.rawFS(), name, held, want) == nil {
		r.held.Store(want)
	} else {
		d.shrinkLocked(held)
	}
	return true
}

// holdSpace makes a file take size bytes on the disk. The first from bytes do so already.
func holdSpace(fsys vfs.FS, name string, from, size int64) error {
	f, err := fsys.Open(name, vfs.ReadWrite)
	if isNotExist(err) {
		f, err = fsys.Create(name)
	}
	if err != nil {
		return err
	}
	// A copy of the directory may have made a hole of the file.
	if err = f.Truncate(from); err == nil {
		err = f.Allocate(size)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if st, err := fsys.Stat(name); err != nil || vfs.Allocated(st) >= size {
		return errors.Join(err, f.Close())
	}
	// The file system can't reserve space. It may also compress, so zeros would not do.
	noise, buf := rand.NewChaCha8([32]byte{}), make([]byte, 128<<10)
	for ; from < size && err == nil; from += int64(len(buf)) {
		_, _ = noise.Read(buf) // it never fails
		_, err = f.WriteAt(buf[:min(int64(len(buf)), size-from)], from)
	}
	return errors.Join(err, f.Close())
}

// shrinkLocked gives up all but size bytes of the reserve file, and reports whether it could. An
// empty file is removed, because the disk may lack inodes.
func (d *Dir) shrinkLocked(size int64) bool {
	fsys, name := d.rawFS(), d.path+"/"+ReserveFile
	var err error
	if size > 0 {
		var f vfs.File
		if f, err = fsys.Open(name, vfs.ReadWrite); err == nil {
			// Some file systems reuse blocks only after a sync. The content doesn't matter, so
			// its error doesn't either.
			err = f.Truncate(size)
			_, _ = f.Sync(), f.Close()
		}
	}
	if size == 0 || vfs.NoSpace(err) || isNotExist(err) { // with copy-on-write, a truncation needs space
		size, err = 0, unlessNotExist(fsys.Remove(name))
	}
	if err == nil {
		d.room.held.Store(size)
	}
	return err == nil
}

// giveUp frees space for a write of n bytes that has already been repeated try times. It reports
// whether there was any to free. With keepHalf, it leaves half of the file to other writes.
func (d *Dir) giveUp(n, try int, keepHalf bool) bool {
	var keep int64
	if keepHalf {
		keep = reserveFileSize(d.room.reserve.Load(), 0) / 2
	}
	r := &d.room
	r.mu.Lock()
	defer r.mu.Unlock()
	held := r.held.Load()
	if r.closed || held <= keep {
		return false
	}
	step := max(min(piece, held/16), 1)
	return d.shrinkLocked(max(held-int64(n)-step<<min(try, 30), keep))
}

// probe reports whether a new file can take size bytes. The free space doesn't tell, if a quota or
// the number of inodes is the limit.
func (d *Dir) probe(size int64) bool {
	r := &d.room
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	name := d.path + "/" + ReserveFile + ".tmp"
	err := holdSpace(d.rawFS(), name, 0, size)
	return errors.Join(err, d.rawFS().Remove(name)) == nil
}

// SetRoomWait sets the function that is called when a write needs space and the reserve file of dir
// is used up. It should block briefly, and report whether to try again. waits counts the earlier
// calls for the same write. Call SetRoomWait before the cache is used.
func (c *Files) SetRoomWait(wait func(dir string, err error, waits int) bool) { c.roomWait = wait }

// withRoom calls f, which writes n bytes to the file name, until it no longer fails for lack of
// space. err is the result of a first call.
func (c *Files) withRoom(err error, name string, n int, f func() error) error {
	if !vfs.NoSpace(err) {
		return err
	}
	d := c.dirOf(name)
	if d == nil {
		return err
	}
	for try, waits := 0, 0; vfs.NoSpace(err); err = f() {
		d.room.full.Store(true)
		switch {
		case d.Err() != nil:
			return err
		case d.giveUp(n, try, false):
			try++
		case c.roomWait != nil && c.roomWait(d.path, err, waits):
			waits++
		default:
			return err
		}
	}
	return err
}

// Dirs returns the open directories that use the cache. The caller must not modify the slice.
func (c *Files) Dirs() []*Dir {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dirs
}

func (c *Files) add(d *Dir) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirs = append(slices.Clip(c.dirs), d)
}

func (c *Files) remove(d *Dir) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirs = slices.DeleteFunc(slices.Clone(c.dirs), func(other *Dir) bool { return other == d })
}

// dirOf returns the open directory that contains a file, or nil.
func (c *Files) dirOf(name string) *Dir {
	dirs := c.Dirs()
	for name = path.Clean(name); name != "." && name != "/"; {
		name = path.Dir(name)
		for _, d := range slices.Backward(dirs) {
			if path.Clean(d.path) == name {
				return d
			}
		}
	}
	return nil
}

func (s sparing) roomy(name string, f func() error) error { return s.files.withRoom(f(), name, 0, f) }

func (s sparing) Mkdir(dir string) error {
	return s.roomy(dir, func() error { return s.FS.Mkdir(dir) })
}

func (s sparing) Rename(oldName, newName string) error {
	return s.roomy(newName, func() error { return s.FS.Rename(oldName, newName) })
}

func (s sparing) Remove(name string) error {
	return s.roomy(name, func() error { return s.FS.Remove(name) })
}

// sparingFile is a writable file of sparing. It repeats a write that failed for lack of space.
type sparingFile struct {
	vfs.File
	files *Files
	name  string
}

func (f *sparingFile) WriteAt(p []byte, off int64) (n int, err error) {
	if n, err = f.File.WriteAt(p, off); err != nil {
		err = f.files.withRoom(err, f.name, len(p), func() error { n, err = f.File.WriteAt(p, off); return err })
	}
	return n, err
}

func (f *sparingFile) Truncate(size int64) error {
	truncate := func() error { return f.File.Truncate(size) }
	return f.files.withRoom(truncate(), f.name, 0, truncate)
}

// writeOnce is like f.WriteAt, but it neither takes the reserve file nor waits.
func writeOnce(f vfs.File, p []byte, off int64) (int, error) {
	switch f := f.(type) {
	case *handle:
		n, err := writeOnce(f.File, p, off)
		f.x.unsynced.Store(true)
		return n, err
	case *sparingFile:
		return writeOnce(f.File, p, off)
	}
	return f.WriteAt(p, off)
}
