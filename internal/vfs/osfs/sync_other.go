//go:build !linux

package osfs

import (
	"os"

	"github.com/highwater/highwater/internal/vfs"
)

func fdatasync(f *os.File) error { return f.Sync() }

func fallocate(f *os.File, from, length int64) error { return f.Truncate(from + length) }

// StartWriteback does nothing, because only Linux has such a call.
func StartWriteback(vfs.File, int64, int64) error { return nil }
