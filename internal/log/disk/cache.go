package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// Cache is a bounded cache of open files, shared by all logs of a node. A file is opened on first
// use and stays open until it is evicted. A file in use is never closed. The number of descriptors
// therefore depends on the limit and on the number of files in use at the same time, but not on the
// number of partitions.
//
// Using an open file takes only that file's lock, because every batch does it several times. So the
// cache doesn't know the exact order of uses. It evicts the oldest candidate, but gives one that
// was used in the meantime a second chance.
type Cache struct {
	fs    vfs.FS
	limit atomic.Int64
	open  atomic.Int64
	wait  func(err error) bool // see SetWait

	spaceWait func(dir string, err error, waits int) bool // see SetSpaceWait

	mu     sync.Mutex // taken before a file's mu
	spaces []*Space   // replaced, never modified
	// candidates is a ring with all open files that aren't in use, newest first. A file in use may
	// be in it too.
	candidates File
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

	prev, next *File // guarded by files.mu

	mu   sync.Mutex // guards the fields below
	f    vfs.File
	refs int
	gone error // set by Forget: the file must not be opened again
	// failed is the error of a writeback, or of Close if the cache evicted the file while it was
	// unsynced. All later users receive it.
	failed error
	listed bool // among the candidates; a change also needs files.mu
	used   bool // since it became the newest candidate

	// unsynced is set if this process has written data it hasn't synced yet. Network file systems
	// can return an error from Close. Such an error can only mean lost data if unsynced is true. It
	// needs no lock, and is last because it fills the padding there.
	unsynced atomic.Bool
}

// handle is an open file that tracks unsynced writes.
type handle struct {
	vfs.File
	x *File
}

// Name returns the name that the file was opened with, or its current one if that was temporary.
// Errors carry the name, and only damage in a .log file is repaired.
func (h *handle) Name() string {
	name := h.File.Name()
	if strings.HasSuffix(name, logfile.CleanedSuffix) || strings.HasSuffix(name, logfile.SwapSuffix) {
		return h.x.Path()
	}
	return name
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
func (c *Cache) shed() bool { return c.evict(c.open.Load() / 2) }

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
	for err := f(); errors.Is(err, vfs.ErrNoDescriptors) && (c.shed() || (c.wait != nil && c.wait(err))); err = f() {
	}
}

func (s sparing) Open(name string, mode vfs.Mode) (f vfs.File, err error) {
	s.again(func() error { f, err = s.FS.Open(name, mode); return err })
	if err != nil || !mode.Writes() {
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
	c := &Cache{}
	c.SetLimit(limit)
	c.fs = sparing{fs, c}
	c.candidates.prev, c.candidates.next = &c.candidates, &c.candidates
	return c
}

// SetWait sets the function that is called when no descriptor is left and no file is idle. It
// should block briefly, and report whether to try again. Call SetWait before the cache is used.
func (c *Cache) SetWait(wait func(err error) bool) { c.wait = wait }

// SetLimit changes the number of open files. It takes effect when a file is next opened or
// released.
func (c *Cache) SetLimit(limit int) { c.limit.Store(int64(max(limit, 1))) }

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
func (c *Cache) Open() int { return int(c.open.Load()) }

// File returns a reference to a file, which is opened on first use.
func (c *Cache) File(name string) *File { return &File{files: c, name: name} }

// Create creates and opens a file. The caller must release it.
func (c *Cache) Create(name string) (*File, vfs.File, error) {
	f, err := c.fs.Create(name)
	if err != nil {
		return nil, nil, err
	}
	x := c.File(name)
	return x, x.opened(f), nil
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
	return x.opened(f), nil
}

// opened gives x a descriptor with one user.
func (x *File) opened(f vfs.File) vfs.File {
	c, h := x.files, &handle{f, x}
	c.open.Add(1)
	x.mu.Lock()
	x.f, x.refs, x.used = h, 1, false
	x.mu.Unlock()
	c.evict(c.limit.Load())
	return h
}

// IsOpen reports whether the cache has a descriptor of the file.
func (x *File) IsOpen() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.f != nil
}

func (x *File) useOpen() (vfs.File, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.gone != nil:
		return nil, x.gone
	case x.failed != nil:
		return nil, x.failed
	case x.f == nil:
		return nil, nil
	}
	x.refs++
	x.used = true
	return x.f, nil
}

// Release must follow each successful call of Use. After the last one, the descriptor may be
// evicted, and is closed if the file is gone.
func (x *File) Release() {
	c := x.files
	x.mu.Lock()
	x.refs--
	unsettled := x.refs == 0 && (!x.listed || x.gone != nil)
	x.mu.Unlock()
	if unsettled {
		if f := x.settle(); f != nil {
			victim{x, f}.close()
		}
	}
	c.evict(c.limit.Load())
}

// settle makes an idle file a candidate. If it is gone, it returns the descriptor to close instead.
func (x *File) settle() vfs.File {
	x.files.mu.Lock()
	defer x.files.mu.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.f == nil || x.refs > 0 {
		return nil
	}
	x.unlinkLocked()
	if x.gone != nil {
		return x.takeDescriptorLocked()
	}
	x.linkLocked()
	return nil
}

// linkLocked makes x the newest candidate. Like the next two methods, it needs both locks.
func (x *File) linkLocked() {
	ring := &x.files.candidates
	x.next, x.prev = ring.next, ring
	x.next.prev, ring.next = x, x
	x.listed, x.used = true, false
}

func (x *File) unlinkLocked() {
	if x.listed {
		x.prev.next, x.next.prev = x.next, x.prev
		x.prev, x.next, x.listed = nil, nil, false
	}
}

func (x *File) takeDescriptorLocked() vfs.File {
	f := x.f
	x.f = nil
	x.files.open.Add(-1)
	return f
}

// victim is a descriptor evicted from its file. It must be closed without the locks.
type victim struct {
	x *File
	f vfs.File
}

func (v victim) close() {
	if err := v.f.Close(); err != nil {
		v.x.fail(err)
	}
}

// evict closes idle files until at most limit are open. It reports whether it has closed any.
func (c *Cache) evict(limit int64) bool {
	if c.open.Load() <= limit {
		return false
	}
	victims := c.takeVictims(limit)
	for _, v := range victims {
		v.close()
	}
	return len(victims) > 0
}

func (c *Cache) takeVictims(limit int64) (victims []victim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	chances := c.open.Load() // or busy files could keep the search going for ever
	for c.open.Load() > limit && c.candidates.prev != &c.candidates {
		x := c.candidates.prev
		x.mu.Lock()
		x.unlinkLocked()
		switch {
		case x.refs > 0: // its last Release makes it a candidate again
		case x.used && chances > 0:
			chances--
			x.linkLocked()
		default:
			victims = append(victims, victim{x, x.takeDescriptorLocked()})
		}
		x.mu.Unlock()
	}
	return victims
}

// Err returns the error of a writeback or an eviction that may have lost unsynced data, or nil.
func (x *File) Err() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.failed
}

func (x *File) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.failed = err
}

// Forget closes the file as soon as it is no longer in use. Current users can continue, but later
// uses fail with err. If Forget returns an error, unsynced data may have been lost; callers that
// are about to remove the file can ignore this.
func (x *File) Forget(err error) error {
	x.mu.Lock()
	first := x.gone == nil
	if first {
		x.gone = err
	}
	x.mu.Unlock()
	if !first {
		return nil
	}
	if f := x.settle(); f != nil {
		return errors.Join(x.Err(), f.Close())
	}
	return x.Err()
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
