package sim

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// votersCheck checks changes of the voter set (K8):
//   - Each change adds, removes or updates one voter, and begins only after the previous change is
//     committed. Raising kraft.version doesn't change the voters, and all of them support it.
//   - A leader changes the voters only after it has committed a record of its own epoch.
//   - A new voter has the leader's log up to the leader's election, and somebody asked to add it.
//   - A node uses the newest voter set in its log, committed or not.
//   - A removed voter doesn't join again by itself.
//   - A leader that is no longer a voter resigns when that is committed.
type votersCheck struct {
	noCheck
	// asked has the replicas that an administrator wanted to add.
	asked map[raft.ReplicaKey]bool
	// joined has the replicas that have seen themselves in a committed voter set.
	joined map[raft.ReplicaKey]bool
	// removed has the removals that leaders have written, committed or not.
	removed map[removal]bool
}

// removal is a voter, and the offset of the voter set that removes it.
type removal struct {
	voter  raft.ReplicaKey
	offset kafka.Offset
}

func newVotersCheck(c *RaftCluster) *votersCheck {
	return &votersCheck{noCheck: noCheck{c}, asked: make(map[raft.ReplicaKey]bool), joined: make(map[raft.ReplicaKey]bool), removed: make(map[removal]bool)}
}

func (k *votersCheck) observe(n *raftNode, s *raft.Status) {
	if all := n.log.voters; len(all) > 0 && !all[len(all)-1].set.Equal(s.Voters) {
		k.c.w.Fail("K8", "node %d uses the voters %v, its log has %v at %d", n.id, s.Voters, all[len(all)-1].set, all[len(all)-1].offset)
	} else if s.VotersOffset >= s.LogEnd {
		k.c.w.Fail("K8", "node %d uses the voters from offset %d, its log ends at %d", n.id, s.VotersOffset, s.LogEnd)
	}
	if s.Role == raft.Leader && s.VotersOffset < s.HighWatermark && !s.Voters.Contains(n.key()) {
		k.c.w.Fail("K8", "leader %d is not one of %v, and that is committed", n.id, s.Voters)
	}
	if k.c.cfg.AutoJoin && s.VotersOffset >= 0 && s.VotersOffset < s.HighWatermark && s.Voters.Contains(n.key()) {
		k.joined[n.key()] = true
	}
	was := n.role
	if s.Role != raft.Leader || was.Role != raft.Leader || s.Epoch != was.Epoch || s.VotersOffset == was.VotersOffset {
		return
	}
	k.c.Stats["voter sets"]++
	// When kraft.version is raised, the voters move from each node's configuration into the log.
	// They must stay the same.
	if was.KRaftVersion == 0 && s.KRaftVersion > 0 {
		k.c.Stats["kraft.version raised"]++
		if k.c.cfg.OldNodes {
			k.c.Stats["rolling upgrades finished"]++
		}
		for _, v := range was.Voters.Voters() {
			if k.c.node(v.Key.ID).old {
				k.c.w.Fail("K8", "leader %d raises kraft.version, which voter %d doesn't support", n.id, v.Key.ID)
			}
		}
		if !slices.EqualFunc(was.Voters.Voters(), s.Voters.Voters(), func(a, b raft.Voter) bool { return a.Key.Matches(b.Key) }) {
			k.c.w.Fail("K8", "leader %d raises kraft.version and changes the voters from %v to %v", n.id, was.Voters, s.Voters)
		}
		return
	}
	if s.VotersOffset != s.EpochStart+2 { // at the start of its epoch, a leader may write the voters again
		if was.VotersOffset >= max(was.HighWatermark, s.HighWatermark) {
			k.c.w.Fail("K8", "leader %d changes the voters at %d while those at %d are not committed", n.id, s.VotersOffset, was.VotersOffset)
		}
		if s.HighWatermark <= s.EpochStart {
			k.c.w.Fail("K8", "leader %d changes the voters before it has committed a record of epoch %d", n.id, s.Epoch)
		}
	}
	if d := difference(was.Voters, s.Voters) + difference(s.Voters, was.Voters); d > 1 {
		k.c.w.Fail("K8", "leader %d changes the voters from %v to %v at once", n.id, was.Voters, s.Voters)
	}
	for _, v := range s.Voters.Voters() {
		if !was.Voters.Contains(v.Key) {
			k.added(n, s, v.Key)
		}
	}
	for _, v := range was.Voters.Voters() {
		if !s.Voters.Contains(v.Key) {
			k.removed[removal{v.Key, s.VotersOffset}] = true
		}
	}
}

// sending checks a request that n sends.
func (k *votersCheck) sending(n *raftNode, req kmsg.Request) {
	if _, ok := req.(*kmsg.AddRaftVoterRequest); ok && k.joined[n.key()] {
		k.c.w.Fail("K8", "node %d was removed from the voters and asks to join them again", n.id)
	}
}

// added checks a voter that the leader n has added.
func (k *votersCheck) added(n *raftNode, s *raft.Status, key raft.ReplicaKey) {
	if !k.asked[key] && !k.c.cfg.AutoJoin {
		k.c.w.Fail("K8", "leader %d adds voter %v, and nobody asked for that", n.id, key)
	}
	m := k.c.node(key.ID)
	if key != m.key() {
		return // it has lost its disk since it caught up
	}
	if e, ok := entryAt(k.c.commit.lost[key], s.EpochStart); m.forgot && ok && e.epoch == s.Epoch {
		k.c.Stats[newVoterLostLog]++
		return // it had caught up before it lost its log
	}
	if m.log == nil {
		k.c.w.Fail("K8", "leader %d adds voter %v, which never started", n.id, key)
		return
	}
	if e, ok := entryAt(m.durable, s.EpochStart); (!ok || e.epoch != s.Epoch) && m.log.StartOffset() <= s.EpochStart {
		k.c.w.Fail("K8", "leader %d of epoch %d adds voter %v, whose log ends at %d, before that epoch", n.id, s.Epoch, key, m.log.EndOffset())
	}
}

// difference returns the number of voters in a that are not in b.
func difference(a, b raft.VoterSet) int {
	d := 0
	for _, v := range a.Voters() {
		if !b.Contains(v.Key) {
			d++
		}
	}
	return d
}
