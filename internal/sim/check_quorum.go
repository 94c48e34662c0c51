package sim

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// quorumCheck checks that a leader resigns if a majority of the voters doesn't contact it (K13).
type quorumCheck struct {
	noCheck
	// since is when each leader was elected, or when its voters last changed.
	since map[kafka.BrokerID]time.Time
	heard map[direction]time.Time
}

func newQuorumCheck(c *RaftCluster) *quorumCheck {
	return &quorumCheck{noCheck: noCheck{c}, since: make(map[kafka.BrokerID]time.Time), heard: make(map[direction]time.Time)}
}

// checkQuorum is how long a leader waits for a majority: one and a half times
// controller.quorum.fetch.timeout.ms.
const checkQuorum = 3 * time.Second

// received is called when a request reaches the process of node to. A fetch may get its response
// much later.
func (k *quorumCheck) received(from, to kafka.BrokerID, req kmsg.Request) {
	switch req.(type) {
	case *kmsg.FetchRequest, *kmsg.FetchSnapshotRequest, *kmsg.UpdateRaftVoterRequest:
		k.heard[direction{from, to}] = k.c.w.Now
	}
}

func (k *quorumCheck) observe(n *raftNode, s *raft.Status) {
	if s.Role != raft.Leader {
		return
	}
	now := k.c.w.Now
	if n.role.Role != raft.Leader || n.role.Epoch != s.Epoch || n.role.VotersOffset != s.VotersOffset {
		k.since[n.id] = now
	}
	last := make([]time.Time, 0, 8)
	others := s.Voters.Len()/2 + 1 // how many other voters the leader needs
	for _, v := range s.Voters.Voters() {
		if v.Key.ID == n.id {
			others--
			continue
		}
		at := k.since[n.id]
		if t := k.heard[direction{v.Key.ID, n.id}]; t.After(at) {
			at = t
		}
		last = append(last, at)
	}
	// After a pause, the leader first handles what came in the meantime.
	if others == 0 || now.Before(n.paused.Add(100*time.Millisecond)) {
		return
	}
	slices.SortFunc(last, func(a, b time.Time) int { return b.Compare(a) })
	most := checkQuorum
	if others > 1 {
		// One of them may have fetched at the beginning of a period, and the other at its end.
		most *= 2
	}
	if silent := n.measure(now.Sub(last[others-1])); silent > most+100*time.Millisecond {
		k.c.w.Fail("K13", "node %d still leads epoch %d, a majority was silent for %v", n.id, s.Epoch, silent)
	}
}
