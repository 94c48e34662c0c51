package raftloop

import (
	"errors"
	"log/slog"
	"time"

	"github.com/highwater/highwater/internal/vfs"
)

// descriptorRetry is how often a call is repeated while there are no descriptors. It is a guess.
const descriptorRetry = 10 * time.Millisecond

// patientFS waits while the process has no file descriptors left. A call that failed for this
// reason has changed nothing, so it is safe to repeat. To the quorum, the wait is a slow disk.
type patientFS struct {
	vfs.FS
	log  *slog.Logger
	stop <-chan struct{} // ends the wait; nil until the replica is open, because nobody could close it
}

func (p *patientFS) again(call func() error) error {
	for first := true; ; first = false {
		err := call()
		if !errors.Is(err, vfs.ErrNoDescriptors) || p.stop == nil {
			return err
		}
		if first {
			p.log.Warn("metadata log is waiting for a file descriptor; raise the limit on open files, or lower max.connections", "error", err)
		}
		select {
		case <-p.stop:
			return err
		case <-time.After(descriptorRetry):
		}
	}
}

func (p *patientFS) Open(name string, mode vfs.Mode) (f vfs.File, err error) {
	err = p.again(func() error { f, err = p.FS.Open(name, mode); return err })
	return f, err
}

func (p *patientFS) Create(name string) (f vfs.File, err error) {
	err = p.again(func() error { f, err = p.FS.Create(name); return err })
	return f, err
}

func (p *patientFS) SyncDir(dir string) error {
	return p.again(func() error { return p.FS.SyncDir(dir) })
}
