package disk

// This file manages the reserve file, and repeats the calls that failed for lack of space.

import (
	"errors"
	"math/rand/v2"
	"path"
	"slices"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// ReserveFile is the name of the file that holds space in a log directory. Its content has no
// meaning. Kafka ignores it.
const ReserveFile = ".highwater-reserve"

const (
	// piece is how much the reserve file gives up beyond the size of a failed write. It is small,
	// because the program that has filled the disk may take the rest. The value is a guess.
	piece = 32 << 10
	// maxProbe limits the space that canHold takes for a moment.
	maxProbe = 4 << 20
)

// reserveFileSize returns how much to hold for a directory with that many logs. A stop and a start
// write a few blocks for each log.
func reserveFileSize(reserve int64, logs int) int64 {
	return min(int64(4+logs/64)<<20, reserve/2)
}

// rawFS returns the file system without the retries of sparing.
func (s *Space) rawFS() vfs.FS { return s.fs.(sparing).FS }

// Open finds the reserve file of the previous process. It changes nothing on the disk.
func (s *Space) Open() {
	if s.configured != 0 {
		s.measure()
	}
	if st, err := s.fs.Stat(s.path + "/" + ReserveFile); err == nil {
		s.held.Store(vfs.Allocated(st))
	}
	s.cache.add(s)
}

// Close leaves the reserve file to the next process.
func (s *Space) Close() {
	s.cache.remove(s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// Closed reports whether Close was called. It must not run concurrently with that.
func (s *Space) Closed() bool { return s.closed }

// restoreReserveFile makes the file hold between want and most bytes, and reports whether it tried
// to change it. It leaves as much space free as it takes. After an error, a later call retries.
func (s *Space) restoreReserveFile(want, most, free int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	name, held := s.path+"/"+ReserveFile, s.held.Load()
	if held > 0 {
		// An operator who needs space may have removed it.
		if st, err := s.rawFS().Stat(name); err == nil || logfile.IsNotExist(err) {
			held = 0
			if err == nil {
				held = min(st.Size(), s.held.Load())
			}
			s.held.Store(held)
		}
	}
	if free < 2*(want-held) {
		want = min(want, (held+free)/2/piece*piece)
	}
	switch {
	case s.closed:
		return false
	case held > most:
		return s.shrinkLocked(most)
	case held >= want:
		return false
	}
	if holdSpace(s.rawFS(), name, held, want) == nil {
		s.held.Store(want)
	} else {
		s.shrinkLocked(held)
	}
	return true
}

// holdSpace makes a file take size bytes on the disk. The first from bytes do so already.
func holdSpace(fsys vfs.FS, name string, from, size int64) error {
	f, err := fsys.Open(name, vfs.ReadWrite)
	if logfile.IsNotExist(err) {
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
func (s *Space) shrinkLocked(size int64) bool {
	fsys, name := s.rawFS(), s.path+"/"+ReserveFile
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
	if size == 0 || vfs.NoSpace(err) || logfile.IsNotExist(err) { // with copy-on-write, a truncation needs space
		size, err = 0, logfile.UnlessNotExist(fsys.Remove(name))
	}
	if err == nil {
		s.held.Store(size)
	}
	return err == nil
}

// giveUp frees space for a write of n bytes that has already been repeated try times. It reports
// whether there was any to free. With keepHalf, it leaves half of the file to other writes.
func (s *Space) giveUp(n, try int, keepHalf bool) bool {
	var keep int64
	if keepHalf {
		keep = reserveFileSize(s.reserve.Load(), 0) / 2
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.held.Load()
	if s.closed || held <= keep {
		return false
	}
	step := max(min(piece, held/16), 1)
	return s.shrinkLocked(max(held-int64(n)-step<<min(try, 30), keep))
}

// canHold reports whether a new file can take size bytes. The free space doesn't tell, if a quota
// or the number of inodes is the limit.
func (s *Space) canHold(size int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	name := s.path + "/" + ReserveFile + ".tmp"
	err := holdSpace(s.rawFS(), name, 0, size)
	return errors.Join(err, s.rawFS().Remove(name)) == nil
}

// SetSpaceWait sets the function that is called when a write needs space and the reserve file of
// dir is used up. It should block briefly, and report whether to try again. waits counts the
// earlier calls for the same write. Call SetSpaceWait before the cache is used.
func (c *Cache) SetSpaceWait(wait func(dir string, err error, waits int) bool) { c.spaceWait = wait }

// retryWhenFull calls f, which writes n bytes to the file name, until it no longer fails for lack
// of space. err is the result of a first call.
func (c *Cache) retryWhenFull(err error, name string, n int, f func() error) error {
	if !vfs.NoSpace(err) {
		return err
	}
	s := c.spaceOf(name)
	if s == nil {
		return err
	}
	for try, waits := 0, 0; vfs.NoSpace(err); err = f() {
		s.full.Store(true)
		switch {
		case s.dir.Err() != nil:
			return err
		case s.giveUp(n, try, false):
			try++
		case c.spaceWait != nil && c.spaceWait(s.path, err, waits):
			waits++
		default:
			return err
		}
	}
	return err
}

func (c *Cache) add(s *Space) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spaces = append(slices.Clip(c.spaces), s)
}

func (c *Cache) remove(s *Space) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spaces = slices.DeleteFunc(slices.Clone(c.spaces), func(other *Space) bool { return other == s })
}

// spaceOf returns the space of the open directory that contains a file, or nil.
func (c *Cache) spaceOf(name string) *Space {
	c.mu.Lock()
	spaces := c.spaces
	c.mu.Unlock()
	for name = path.Clean(name); name != "." && name != "/"; {
		name = path.Dir(name)
		for _, s := range slices.Backward(spaces) {
			if path.Clean(s.path) == name {
				return s
			}
		}
	}
	return nil
}

func (s sparing) needingSpace(name string, f func() error) error {
	return s.files.retryWhenFull(f(), name, 0, f)
}

func (s sparing) Mkdir(dir string) error {
	return s.needingSpace(dir, func() error { return s.FS.Mkdir(dir) })
}

func (s sparing) Rename(oldName, newName string) error {
	return s.needingSpace(newName, func() error { return s.FS.Rename(oldName, newName) })
}

func (s sparing) Remove(name string) error {
	return s.needingSpace(name, func() error { return s.FS.Remove(name) })
}

// sparingFile is a writable file of sparing. It repeats a write that failed for lack of space.
type sparingFile struct {
	vfs.File
	files *Cache
	name  string
}

func (f *sparingFile) WriteAt(p []byte, off int64) (n int, err error) {
	if n, err = f.File.WriteAt(p, off); err != nil {
		err = f.files.retryWhenFull(err, f.name, len(p), func() error { n, err = f.File.WriteAt(p, off); return err })
	}
	return n, err
}

func (f *sparingFile) Truncate(size int64) error {
	truncate := func() error { return f.File.Truncate(size) }
	return f.files.retryWhenFull(truncate(), f.name, 0, truncate)
}

// WriteOnce is like f.WriteAt, but it neither takes the reserve file nor waits.
func WriteOnce(f vfs.File, p []byte, off int64) (int, error) {
	switch f := f.(type) {
	case *handle:
		n, err := WriteOnce(f.File, p, off)
		f.x.unsynced.Store(true)
		return n, err
	case *sparingFile:
		return WriteOnce(f.File, p, off)
	}
	return f.WriteAt(p, off)
}

// ProbeFile is the file that Probe writes. Kafka ignores it.
const ProbeFile = ".highwater-probe"

// Probe writes and syncs a small file, and removes it, so that the caller can time the disk. An
// error doesn't fail the directory, and takes nothing from the reserve file. Only one call may
// run at a time.
func (s *Space) Probe() error {
	fsys, name := s.rawFS(), s.path+"/"+ProbeFile
	f, err := fsys.Open(name, vfs.ReadWrite) // a crash may have left it
	if logfile.IsNotExist(err) {
		f, err = fsys.Create(name)
	}
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(make([]byte, 512), 0); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), fsys.Remove(name))
}
