//go:build integration

package year

import (
	"errors"
	"sync/atomic"

	"github.com/highwater/highwater/internal/vfs"
)

// disk counts the bytes that are written to real files. It leaves out syncs, because a year has
// millions of them.
type disk struct {
	vfs.FS
	written atomic.Int64
}

func (d *disk) Open(name string, mode vfs.Mode) (vfs.File, error) {
	return d.counted(d.FS.Open(name, mode))
}

func (d *disk) Create(name string) (vfs.File, error) { return d.counted(d.FS.Create(name)) }
func (*disk) SyncDir(string) error                   { return nil }
func (*disk) OpenSyncer(string) (vfs.Syncer, error)  { return nil, errors.ErrUnsupported }

func (d *disk) counted(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return file{f, &d.written}, nil
}

type file struct {
	vfs.File
	written *atomic.Int64
}

func (f file) WriteAt(p []byte, at int64) (int, error) {
	f.written.Add(int64(len(p)))
	return f.File.WriteAt(p, at)
}

func (file) Sync() error { return nil }
