package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/vfs"
)

// Cache is a bounded cache of open files, shared by all logs of a node. A file is opened on first
// use and stays open until it is evicted. A file in use is never closed. The number of descriptors
// therefore depends on the limit and on the number of files in use at the same time, but not on the
// number of partitions.
type Cache struct {
	fs    vfs.FS
	limit int
	wait  func(err error) bool // see SetWait

	spaceWait func(dir string, err error, waits int) bool // see SetSpaceWait

	mu     sync.Mutex
	spaces []*Space // replaced, never modified
	open   int
	// idle is a ring of the files that are open but not in use, starting with the most recently
	// used one.
	idle File
}

// File is a log file in the cache. Its owner keeps the struct for as long as it needs the file.
type File struct {
	files *Cache
	reads Scheduler // may be nil
	Loads LoadState

	// opening is held while the file is opened. This prevents opening it twice, and users of other
	// files don't wait for the disk.
	opening sync.Mutex
	name    string // guarded by opening; changes when the file is renamed

	// unsynced is set if this process has written data it hasn't synced yet. Network file systems
	// can return an error from Close. Such an error can only mean lost data if unsynced is true.
	unsynced atomic.Bool

	// The fields below are guarded by files.mu.
	f    vfs.File
	refs int
	gone error // set by Forget: the file must not be opened again
	// failed is the error of a writeback, or of Close if the cache evicted the file while it was
	// unsynced. All later users receive it.
	failed     error
	prev, next *File
}

// handle is an open file that tracks unsynced writes.
type handle struct {
	vfs.File
	x *File
}

func (h *handle) WriteAt(p []byte, off int64) (int, error) {
	n, err := h.File.WriteAt(p, off)
	h.x.unsynced.Store(true) // after the write because a concurrent Sync may have missed it
	return n, err
}

func (h *handle) Truncate(size int64) error {
	err := h.File.Truncate(size)
	h.x.unsynced.Store(true)
	return err
}

func (h *handle) Allocate(size int64) error {
	err := h.File.Allocate(size)
	h.x.unsynced.Store(true)
	return err
}

func (h *handle) Sync() error {
	h.x.unsynced.Store(false)
	err := cmp.Or(h.File.Sync(), h.x.Err()) // a writeback may have failed in the meantime
	if err != nil {
		h.x.unsynced.Store(true)
	}
	return err
}

// Close returns an error only if data may have been lost.
func (h *handle) Close() error {
	if err := h.File.Close(); err != nil && h.x.unsynced.Load() {
		return err
	}
	return nil
}

// shed closes half of the open files, as far as they are idle, because the process has run out of
// file descriptors. That happens when something else, such as a large number of connections, uses
// more descriptors than planned. It reports whether it has closed any.
func (c *Cache) shed() bool {
	c.mu.Lock()
	limit := c.limit
	c.limit = c.open / 2
	victims := c.evictLocked()
	c.limit = limit
	c.mu.Unlock()
	c.close(victims)
	return len(victims) > 0
}

// sparing is a file system that closes idle files of the cache when the process runs out of file
// descriptors, and then retries. If no file is idle, it waits. Without it, a node with more
// connections than planned would conclude that its disks have failed. An error would not do: a roll
// or a truncation opens files halfway, and can't be undone there. It treats a full disk in the
// same way; see space.go.
type sparing struct {
	vfs.FS
	files *Cache
}

func (s sparing) again(f func() error) {
	c := s.files
	for err := f(); errors.Is(err, vfs.ErrNoDescriptors) && (c.shed() || c.wait != nil && c.wait(err)); err = f() {
	}
}

func (s sparing) Open(name string, mode vfs.Mode) (f vfs.File, err error) {
	s.again(func() error { f, err = s.FS.Open(name, mode); return err })
	if err != nil || mode != vfs.ReadWrite {
		return f, err
	}
	return &sparingFile{f, s.files, name}, nil
}

func (s sparing) Create(name string) (f vfs.File, err error) {
	err = s.needingSpace(name, func() error {
		s.again(func() error { f, err = s.FS.Create(name); return err })
		return err
	})
	if err != nil {
		return nil, err
	}
	return &sparingFile{f, s.files, name}, nil
}

func (s sparing) ReadFile(name string, max int64) (b []byte, err error) {
	s.again(func() error { b, err = s.FS.ReadFile(name, max); return err })
	return b, err
}

func (s sparing) List(dir string) (entries []fs.DirEntry, err error) {
	s.again(func() error { entries, err = s.FS.List(dir); return err })
	return entries, err
}

func (s sparing) SyncDir(dir string) (err error) {
	s.again(func() error { err = s.FS.SyncDir(dir); return err })
	return err
}

func (s sparing) OpenSyncer(dir string) (syncer vfs.Syncer, err error) {
	s.again(func() error { syncer, err = s.FS.OpenSyncer(dir); return err })
	return syncer, err
}

func (s sparing) RemoveAll(name string) error {
	return s.needingSpace(name, func() (err error) {
		s.again(func() error { err = s.FS.RemoveAll(name); return err })
		return err
	})
}

// NewCache returns a cache of at most limit open files.
func NewCache(fs vfs.FS, limit int) *Cache {
	c := &Cache{limit: max(limit, 1)}
	c.fs = sparing{fs, c}
	c.idle.prev, c.idle.next = &c.idle, &c.idle
	return c
}

// SetWait sets the function that is called when no descriptor is left and no file is idle. It
// should block briefly, and report whether to try again. Call SetWait before the cache is used.
func (c *Cache) SetWait(wait func(err error) bool) { c.wait = wait }

// SetLimit changes the number of open files. It takes effect when a file is next opened or
// released.
func (c *Cache) SetLimit(limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = max(limit, 1)
}

// FS returns the cache's file system, with the cache's way to get a descriptor when there is none.
func (c *Cache) FS() vfs.FS { return c.fs }

// Wrap returns fsys with the cache's ways to get a descriptor or space when there is none.
func (c *Cache) Wrap(fsys vfs.FS) vfs.FS {
	if _, ok := fsys.(sparing); ok {
		return fsys
	}
	return sparing{fsys, c}
}

// Open returns the number of open files.
func (c *Cache) Open() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open
}

// File returns a reference to a file, which is opened on first use.
func (c *Cache) File(name string) *File { return &File{files: c, name: name} }

// Create creates and opens a file. The caller must release it.
func (c *Cache) Create(name string) (*File, vfs.File, error) {
	f, err := c.fs.Create(name)
	if err != nil {
		return nil, nil, err
	}
	x := c.File(name)
	f = &handle{f, x}
	c.mu.Lock()
	x.f, x.refs = f, 1
	c.open++
	victims := c.evictLocked()
	c.mu.Unlock()
	c.close(victims)
	return x, f, nil
}

// Use returns the open file, opening it if necessary. The caller must release it.
func (x *File) Use() (vfs.File, error) {
	if f, err := x.useOpen(); f != nil || err != nil {
		return f, err
	}
	x.opening.Lock()
	defer x.opening.Unlock()
	if f, err := x.useOpen(); f != nil || err != nil {
		return f, err
	}
	c := x.files
	f, err := c.fs.Open(x.name, vfs.ReadWrite)
	if err != nil {
		return nil, err
	}
	f = &handle{f, x}
	c.mu.Lock()
	x.f, x.refs = f, 1
	c.open++
	victims := c.evictLocked()
	c.mu.Unlock()
	c.close(victims)
	return f, nil
}

// IsOpen reports whether the cache has a descriptor of the file.
func (x *File) IsOpen() bool {
	c := x.files
	c.mu.Lock()
	defer c.mu.Unlock()
	return x.f != nil
}

func (x *File) useOpen() (vfs.File, error) {
	c := x.files
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case x.gone != nil:
		return nil, x.gone
	case x.failed != nil:
		return nil, x.failed
	case x.f == nil:
		return nil, nil
	}
	if x.refs == 0 {
		x.unlinkLocked()
	}
	x.refs++
	return x.f, nil
}

// Release must follow each successful call of Use. After the last one, the descriptor joins the
// idle list, or is closed if the file is gone.
func (x *File) Release() {
	c := x.files
	c.mu.Lock()
	x.refs--
	var victims []victim
	if x.refs == 0 {
		if x.gone != nil {
			victims = append(victims, victim{x, x.f})
			x.f = nil
			c.open--
		} else {
			x.next, x.prev = c.idle.next, &c.idle
			x.next.prev, c.idle.next = x, x
			victims = c.evictLocked()
		}
	}
	c.mu.Unlock()
	c.close(victims)
}

func (x *File) unlinkLocked() {
	x.prev.next, x.next.prev = x.next, x.prev
	x.prev, x.next = nil, nil
}

// victim is a descriptor evicted from its file. It must be closed after unlocking files.mu.
type victim struct {
	x *File
	f vfs.File
}

// evictLocked evicts the least recently used files until the cache is within its limit. It returns
// their descriptors.
func (c *Cache) evictLocked() (victims []victim) {
	for c.open > c.limit && c.idle.prev != &c.idle {
		x := c.idle.prev
		x.unlinkLocked()
		victims = append(victims, victim{x, x.f})
		x.f = nil
		c.open--
	}
	return victims
}

func (c *Cache) close(victims []victim) {
	for _, v := range victims {
		if err := v.f.Close(); err != nil {
			v.x.fail(err)
		}
	}
}

// Err returns the error of a writeback or an eviction that may have lost unsynced data, or nil.
func (x *File) Err() error {
	x.files.mu.Lock()
	defer x.files.mu.Unlock()
	return x.failed
}

func (x *File) fail(err error) {
	x.files.mu.Lock()
	defer x.files.mu.Unlock()
	x.failed = err
}

// Forget closes the file as soon as it is no longer in use. Current users can continue, but later
// uses fail with err. If Forget returns an error, unsynced data may have been lost; callers that
// are about to remove the file can ignore this.
func (x *File) Forget(err error) error {
	c := x.files
	c.mu.Lock()
	if x.gone != nil {
		c.mu.Unlock()
		return nil
	}
	x.gone = err
	f := x.f
	if f == nil || x.refs > 0 {
		err := x.failed
		c.mu.Unlock()
		return err
	}
	x.unlinkLocked()
	x.f = nil
	c.open--
	failed := x.failed
	c.mu.Unlock()
	return errors.Join(failed, f.Close())
}

// Rename renames the file. Open descriptors stay valid.
func (x *File) Rename(name string) error {
	x.opening.Lock()
	defer x.opening.Unlock()
	if err := x.files.fs.Rename(x.name, name); err != nil {
		return err
	}
	x.name = name
	return nil
}

// Moved updates the file's name after the directory from was renamed to to. It does nothing if the
// file is in another directory.
func (x *File) Moved(from, to string) {
	x.opening.Lock()
	defer x.opening.Unlock()
	if rest, ok := strings.CutPrefix(x.name, from+"/"); ok {
		x.name = to + "/" + rest
	}
}

// Path returns the current name of the file.
func (x *File) Path() string {
	x.opening.Lock()
	defer x.opening.Unlock()
	return x.name
}

// Size returns the size of the file without opening it.
func (x *File) Size() (int64, error) {
	st, err := x.files.fs.Stat(x.Path())
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Sync syncs the file.
func (x *File) Sync() error {
	f, err := x.Use()
	if err != nil {
		return err
	}
	defer x.Release()
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", f.Name(), err)
	}
	return nil
}
