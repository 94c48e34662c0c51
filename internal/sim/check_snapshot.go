package sim

import (
	"path"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
)

// snapshotCheck checks snapshots (K7). A snapshot contains the state after all committed records
// below its end offset, and has the epoch of the last one. A log that doesn't start at 0 starts at
// the end offset of a snapshot. An active controller never loads a snapshot.
type snapshotCheck struct {
	noCheck
	starts map[kafka.BrokerID]kafka.Offset
}

func newSnapshotCheck(c *RaftCluster) *snapshotCheck {
	return &snapshotCheck{noCheck: noCheck{c}, starts: make(map[kafka.BrokerID]kafka.Offset)}
}

func (k *snapshotCheck) loaded(n *raftNode, s *raftloop.SnapshotReader) {
	if n.active {
		k.c.w.Fail("K7", "the active controller %d loads snapshot %v", n.id, s.ID)
	}
	c, ok := k.c.commit.of[s.ID.Offset-1]
	if !ok || c.epoch != s.ID.Epoch || c.sum != n.state.sum || n.state.next != s.ID.Offset {
		k.c.w.Fail("K7", "node %d loads snapshot %v, which is not what was committed (%v: epoch %d)", n.id, s.ID, ok, c.epoch)
	}
}

func (k *snapshotCheck) observe(n *raftNode, s *raft.Status) {
	if s.LogStart == k.starts[n.id] {
		return
	}
	k.starts[n.id] = s.LogStart
	k.c.Stats["log starts moved"]++
	if s.LogStart == 0 {
		return
	}
	for _, f := range n.backUp(metadataDir) {
		if id, ok := raftloop.ParseSnapshotName(path.Base(f.name)); ok && id.Offset == s.LogStart {
			return
		}
	}
	k.c.w.Fail("K7", "the log of node %d starts at %d without a snapshot", n.id, s.LogStart)
}
