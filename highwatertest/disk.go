package highwatertest

import (
	"errors"

	"github.com/highwater/highwater/internal/vfs"
)

// unsynced is a file system that never waits for the disk.
type unsynced struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

func (u unsynced) Open(name string, mode vfs.Mode) (vfs.File, error) {
	return withoutSync(u.FS.Open(name, mode))
}

func (u unsynced) Create(name string) (vfs.File, error) { return withoutSync(u.FS.Create(name)) }

func (unsynced) SyncDir(string) error { return nil }

func (unsynced) OpenSyncer(string) (vfs.Syncer, error) { return nil, errors.ErrUnsupported }

func withoutSync(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

func (unsyncedFile) Sync() error { return nil }
