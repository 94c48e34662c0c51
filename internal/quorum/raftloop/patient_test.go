package raftloop

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop/raftlooptest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// scarceFS has a descriptor only for every third call, once scarce is set.
type scarceFS struct {
	vfs.FS
	scarce atomic.Bool
	calls  atomic.Int64
}

func (s *scarceFS) refuses() bool { return s.scarce.Load() && s.calls.Add(1)%3 != 0 }

func (s *scarceFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if s.refuses() {
		return nil, vfs.ErrNoDescriptors
	}
	return s.FS.Open(name, mode)
}

func (s *scarceFS) Create(name string) (vfs.File, error) {
	if s.refuses() {
		return nil, vfs.ErrNoDescriptors
	}
	return s.FS.Create(name)
}

func (s *scarceFS) SyncDir(dir string) error {
	if s.refuses() {
		return vfs.ErrNoDescriptors
	}
	return s.FS.SyncDir(dir)
}

// TestNoDescriptors writes a snapshot and quorum-state while descriptors are scarce.
func TestNoDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := &scarceFS{FS: memfs.New()}
		l, err := Open(Options{
			NodeID: 1, FS: fsys, MetadataLogDir: "data", Controller: true, QuorumVoters: staticVoters(1), Rand: rand.New(rand.NewPCG(1, 2)),
			OpenLog: func(dir string, _ kafka.Offset) (Log, error) { return raftlooptest.OpenFileLog(fsys.FS, dir) },
		}, time.Now())
		must.Succeed(t, err)
		defer l.Close()
		l.Start(Callbacks{})
		fsys.scarce.Store(true)
		w, err := l.CreateSnapshot(kafka.OffsetAndEpoch{Offset: 1, Epoch: 1}, time.Now())
		must.Succeed(t, err)
		must.Succeed(t, w.Freeze())
		l.Resign(1)
		select {
		case err := <-l.Failed():
			t.Fatal(err)
		case <-time.After(time.Minute):
		}
		if s := l.Status(); s.Role != raft.Leader || s.Epoch != 2 {
			t.Errorf("%v in epoch %d", s.Role, s.Epoch)
		}
	})
}
