package storage

import (
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// Files is what the log directories of a node share: the cache of open files, and the memory for
// the newest appends.
type Files struct {
	*disk.Cache
	recent segment.Recent

	mu   sync.Mutex
	dirs []*Dir // replaced, never modified
}

// NewFiles returns Files that keep at most limit files open.
func NewFiles(fs vfs.FS, limit int) *Files { return &Files{Cache: disk.NewCache(fs, limit)} }

// SetRecentBytes sets the memory for the newest appends. Call it before the cache is used.
func (c *Files) SetRecentBytes(n int) { c.recent.SetBytes(n) }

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
