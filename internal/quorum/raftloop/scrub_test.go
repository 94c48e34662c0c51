package raftloop

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestSnapshotCheckErrors tests which failures of the scrubber count as damage.
func TestSnapshotCheckErrors(t *testing.T) {
	f := func(kind memfs.OpKind, fault error, want bool) {
		t.Helper()
		fsys := deletion{voters: 1, prepare: func(n *metadataNode) error { return errors.Join(n.propose(0, 5), n.snapshot()) }}.prepared(t)
		n, err := startMetadata(fsys, 1)
		must.Succeed(t, err)
		met := false
		fsys.SetFault(func(op memfs.Op) error {
			if op.Kind == kind && strings.HasSuffix(op.Name, checkpointSuffix) {
				met = true
				return fault
			}
			return nil
		})
		if fault == nil {
			must.Succeed(t, fsys.FlipBit(n.r.dir+"/"+SnapshotName(n.r.snapshots[0].id), 8*70))
		}
		n.r.opt.ScrubInterval, n.r.cleanAt = time.Second, n.now.Add(time.Hour)
		for range 6 {
			n.now = n.now.Add(time.Second)
			must.Succeed(t, n.r.Step(n.now, raft.Tick{}))
		}
		if got := n.r.damaged > 0 || n.r.scrubbing.needed > 0; got != want || !met {
			t.Errorf("%v: read %v, damage %v", fault, met, got)
		}
	}
	f(memfs.OpOpen, vfs.ErrNoDescriptors, false)
	f(memfs.OpOpen, fs.ErrNotExist, false)
	f(memfs.OpRead, syscall.ENOMEM, false)
	f(memfs.OpRead, syscall.EIO, true)
	f(memfs.OpRead, nil, true)
}
