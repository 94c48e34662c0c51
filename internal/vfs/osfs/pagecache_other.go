//go:build !linux

package osfs

import "github.com/highwater/highwater/internal/vfs"

// FindPageCache returns nil, because only Linux is asked what it has cached.
func FindPageCache(vfs.FS, string) vfs.PageCache { return nil }
