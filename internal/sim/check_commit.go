package sim

import (
	"cmp"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// commitCheck checks commits:
//   - All nodes apply the same record at the same offset (K4).
//   - The high watermark of a node never decreases while the node is running (K5).
//   - A leader never sends a follower a high watermark below the follower's own (K5).
//     Kafka's follower would end its process.
//   - A leader accepts only fetches of its own epoch (K6).
//   - When a leader moves its high watermark, the records below are on the disks of a majority of
//     its voters, and at least one of them is of its own epoch (K6).
type commitCheck struct {
	noCheck
	of map[kafka.Offset]committed
	// lost has what was on the disks that were replaced, and in the logs that were lost.
	lost map[raft.ReplicaKey][]entry
}

type committed struct {
	epoch kafka.LeaderEpoch
	// sum is the hash of all records up to this one.
	sum uint64
	// in is the epoch of the first node that applied the record. The record was committed in that
	// epoch or earlier. Leaders of later epochs must have the record. Leaders of earlier epochs
	// don't need it: they were elected too late to matter.
	in kafka.LeaderEpoch
}

func newCommitCheck(c *RaftCluster) *commitCheck {
	return &commitCheck{noCheck: noCheck{c}, of: make(map[kafka.Offset]committed), lost: make(map[raft.ReplicaKey][]entry)}
}

func (k *commitCheck) applied(n *raftNode, offset kafka.Offset, epoch kafka.LeaderEpoch, _ []byte) {
	if was, ok := k.of[offset]; ok {
		if was.epoch != epoch || was.sum != n.state.sum {
			k.c.w.Fail("K4", "node %d applied at offset %d a record of epoch %d; another applied one of epoch %d, or they differ before", n.id, offset, epoch, was.epoch)
		}
		return
	}
	is := committed{epoch: epoch, sum: n.state.sum, in: epoch}
	if n.replica != nil {
		is.in = n.replica.Status().Epoch
	}
	k.of[offset] = is
}

func (k *commitCheck) observe(n *raftNode, s *raft.Status) {
	if s.HighWatermark < n.hw {
		k.c.w.Fail("K5", "the high watermark of node %d fell from %d to %d", n.id, n.hw, s.HighWatermark)
	}
	moved := s.HighWatermark > n.hw
	n.hw = s.HighWatermark
	if !moved || s.Role != raft.Leader || n.role.Role != raft.Leader || n.role.Epoch != s.Epoch {
		return
	}
	if s.HighWatermark <= s.EpochStart {
		k.c.w.Fail("K6", "leader %d of epoch %d, which begins at %d, moves the high watermark to %d", n.id, s.Epoch, s.EpochStart, s.HighWatermark)
	}
	want, ok := entryAt(n.log.entries, s.HighWatermark-1)
	if !ok {
		k.c.w.Fail("K6", "leader %d has no record below its high watermark %d", n.id, s.HighWatermark)
		return
	}
	have := 0
	for _, v := range s.Voters.Voters() {
		m := k.c.node(v.Key.ID)
		if !v.Key.Matches(m.key()) {
			// The leader may still count what this voter had before it lost its disk.
			if e, ok := entryAt(k.lost[v.Key], s.HighWatermark-1); ok && e.epoch == want.epoch {
				have++
			}
			continue
		}
		e, ok := entryAt(m.durable, s.HighWatermark-1)
		before, had := entryAt(k.lost[m.key()], s.HighWatermark-1)
		if (ok && e.epoch == want.epoch) || (had && before.epoch == want.epoch) || (m.log != nil && m.log.StartOffset() >= s.HighWatermark) {
			have++
		}
	}
	if have <= s.Voters.Len()/2 {
		k.c.w.Fail("K6", "leader %d commits up to %d of epoch %d, which %d of %d voters have on disk", n.id, s.HighWatermark, want.epoch, have, s.Voters.Len())
	}
}

func (k *commitCheck) message(from, to kafka.BrokerID, req kmsg.Request, resp kmsg.Response) {
	q, ok := req.(*kmsg.FetchRequest)
	if ok {
		if code, epoch, _ := partitionAnswer(resp); code == 0 && epoch >= 0 && epoch != q.Topics[0].Partitions[0].CurrentLeaderEpoch {
			k.c.w.Fail("K6", "leader %d of epoch %d accepts a fetch from node %d of epoch %d", to, epoch, from, q.Topics[0].Partitions[0].CurrentLeaderEpoch)
		}
	}
	if !ok || q.Version < 18 { // older requests don't carry the follower's high watermark
		return
	}
	m := resp.(*kmsg.FetchResponse)
	if len(m.Topics) != 1 || m.Topics[0].Partitions[0].ErrorCode != 0 {
		return
	}
	known, answered := q.Topics[0].Partitions[0].HighWatermark, m.Topics[0].Partitions[0].HighWatermark
	// A request that is repeated after its first attempt had an older version has the default.
	if answered >= 0 && answered < known && known != math.MaxInt64 {
		k.c.w.Fail("K5", "leader %d answers node %d with the high watermark %d, which already has %d", to, from, answered, known)
	}
}

func entryAt(entries []entry, offset kafka.Offset) (entry, bool) {
	i, _ := slices.BinarySearchFunc(entries, offset, func(e entry, o kafka.Offset) int { return cmp.Compare(e.last, o) })
	if i < len(entries) && entries[i].base <= offset {
		return entries[i], true
	}
	return entry{}, false
}
