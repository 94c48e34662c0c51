package raftloop

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestInheritedVoteIsDurable starts after a process that has renamed quorum-state, but could not
// sync the directory. The replica acts on that vote, so a power failure must not take it back.
func TestInheritedVoteIsDurable(t *testing.T) {
	fsys := memfs.New()
	must.Succeed(t, errors.Join(fsys.Mkdir("data"), fsys.SyncDir(".")))
	_, err := startMetadata(fsys, 3)
	must.Succeed(t, err)
	vote := raft.Election{Epoch: 7, Leader: -1, Voted: raft.ReplicaKey{ID: 2}}
	fsys.SetFault(memfs.FailNth(1, errors.New("input/output error"), func(op memfs.Op) bool { return op.Kind == memfs.OpSyncDir }))
	if vfs.WriteFileAtomic(fsys, metadataDir, QuorumStateFile, AppendQuorumState(nil, vote)) == nil {
		t.Fatal("the sync has not failed")
	}

	fsys = fsys.Restart()
	_, err = startMetadata(fsys, 3)
	must.Succeed(t, err)
	for seed := range uint64(20) {
		got, err := ReadQuorumState(fsys.Crash(rand.New(rand.NewPCG(seed, 1))), metadataDir)
		if err != nil || got.Epoch != vote.Epoch || got.Voted != vote.Voted {
			t.Fatalf("after a power failure, quorum-state has %+v: %v", got, err)
		}
	}
}
