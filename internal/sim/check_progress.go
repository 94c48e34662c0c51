package sim

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// progressCheck checks that a healed cluster elects a stable leader, commits records and can change
// its voters, and that all nodes end up with the same state (K11). A controller takes over only
// after it has received all records from before its epoch, and stops before it receives any of a
// later one (K10).
type progressCheck struct {
	noCheck
	calmCommit int
}

func newProgressCheck(c *RaftCluster) *progressCheck { return &progressCheck{noCheck: noCheck{c}} }

// settled is how long after healing there may still be elections. It allows for several timeouts of
// one to two seconds, and for fetching a snapshot.
const settled = 15 * time.Second

func (k *progressCheck) applied(n *raftNode, offset kafka.Offset, epoch kafka.LeaderEpoch, value []byte) {
	if n.active && epoch > n.activeIn {
		k.c.w.Fail("K10", "the controller of node %d still leads epoch %d and gets offset %d of epoch %d", n.id, n.activeIn, offset, epoch)
	}
	if k.c.calm && value != nil {
		k.calmCommit++
	}
}

func (k *progressCheck) claimed(n *raftNode, epoch kafka.LeaderEpoch) {
	s := n.replica.Status()
	if s.Role == raft.Leader && s.Epoch == epoch && n.state.next <= s.EpochStart {
		k.c.w.Fail("K10", "the controller of node %d begins epoch %d with records up to %d, the epoch begins at %d", n.id, epoch, n.state.next, s.EpochStart)
	}
	k.c.Stats["claims"]++
}

func (k *progressCheck) observe(n *raftNode, s *raft.Status) {
	if s.Role == raft.Leader && (n.role.Role != raft.Leader || n.role.Epoch != s.Epoch) && k.c.calm &&
		k.c.w.elapsed > k.c.cfg.Chaos+settled && k.c.w.Now.Sub(k.c.operated) > settled {
		k.c.w.Fail("K11", "node %d is elected in epoch %d, long after all faults ended", n.id, s.Epoch)
	}
}

func (k *progressCheck) end() {
	l := k.c.leader()
	if l == nil {
		k.c.w.Fail("K11", "no leader after healing")
		return
	}
	if k.calmCommit == 0 && k.c.data == nil {
		k.c.w.Fail("K11", "nothing was committed after healing")
	}
	if k.c.change != "" {
		k.c.w.Fail("K11", "the voters can't be changed after healing: %s", k.c.change)
	}
	for _, v := range l.role.Voters.Voters() {
		if n := k.c.node(v.Key.ID); k.c.cfg.Dynamic && v.Key == n.key() && v.Endpoints[0] != n.endpoint() {
			k.c.w.Fail("K11", "the voter set has the address %v for node %d, which has moved to %v", v.Endpoints[0], n.id, n.endpoint())
		}
	}
	for _, n := range k.c.nodes {
		if n.state != l.state || n.hw != l.role.LogEnd || n.role.Epoch != l.role.Epoch {
			k.c.w.Fail("K11", "node %d (epoch %d, applied %d, hw %d) is behind leader %d (epoch %d, applied %d, log end %d)",
				n.id, n.role.Epoch, n.state.next, n.hw, l.id, l.role.Epoch, l.state.next, l.role.LogEnd)
		}
	}
}
