// Package inmem has what the file systems that live in memory share: memfs.FS and vfs.Overlay.
package inmem

import (
	"io/fs"
	"path"
	"strings"
	"sync"
	"time"
)

// Clean returns the shortest form of a name, without a leading slash. That of the root is "".
func Clean(name string) string {
	name = path.Clean(name)
	if strings.HasPrefix(name, ".") {
		name = path.Clean("/" + name)
	}
	return strings.TrimPrefix(name, "/")
}

// Split returns the parts of a name.
func Split(name string) []string {
	name = Clean(name)
	if name == "" {
		return nil
	}
	return strings.Split(name, "/")
}

// Lock is a lock on a file of an in-memory file system.
type Lock[K comparable] struct {
	mu   *sync.Mutex // guards held
	held map[K]bool  // nil after Unlock
	key  K
}

// Hold marks a key in held, until Unlock. The caller holds mu.
func Hold[K comparable](mu *sync.Mutex, held map[K]bool, key K) *Lock[K] {
	held[key] = true
	return &Lock[K]{mu, held, key}
}

// Unlock releases the lock.
func (l *Lock[K]) Unlock() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held == nil {
		return fs.ErrClosed
	}
	delete(l.held, l.key)
	l.held = nil
	return nil
}

// Info describes a file or a directory, as fs.FileInfo and as fs.DirEntry.
type Info struct {
	name string
	size int64
	dir  bool
	mod  time.Time
}

// NewInfo returns an Info.
func NewInfo(name string, size int64, dir bool, mod time.Time) Info {
	return Info{name, size, dir, mod}
}

func (i Info) Name() string   { return i.name }
func (i Info) String() string { return i.name }
func (i Info) Size() int64    { return i.size }
func (i Info) Mode() fs.FileMode {
	if i.dir {
		return fs.ModeDir | 0o755
	}
	return 0o644
}
func (i Info) ModTime() time.Time         { return i.mod }
func (i Info) IsDir() bool                { return i.dir }
func (i Info) Sys() any                   { return nil }
func (i Info) Type() fs.FileMode          { return i.Mode().Type() }
func (i Info) Info() (fs.FileInfo, error) { return i, nil }
