package sim

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// electionCheck checks elections. An epoch has at most one leader, and a majority voted for it
// (K1). A restarted leader doesn't lead the same epoch again, because it may have lost records of
// that epoch (K1). A node's epoch never decreases, not even across a restart, and no node votes
// twice in one epoch (K5).
type electionCheck struct {
	noCheck
	leaders map[kafka.LeaderEpoch]kafka.BrokerID
	lives   map[kafka.LeaderEpoch]int // the number of the leader's start in which it led
	epochs  map[raft.ReplicaKey]kafka.LeaderEpoch
	votes   map[ballot]kafka.BrokerID
}

type ballot struct {
	voter raft.ReplicaKey
	epoch kafka.LeaderEpoch
}

func newElectionCheck(c *RaftCluster) *electionCheck {
	return &electionCheck{noCheck: noCheck{c}, leaders: make(map[kafka.LeaderEpoch]kafka.BrokerID), lives: make(map[kafka.LeaderEpoch]int), epochs: make(map[raft.ReplicaKey]kafka.LeaderEpoch), votes: make(map[ballot]kafka.BrokerID)}
}

func (k *electionCheck) observe(n *raftNode, s *raft.Status) {
	if was := &n.role; s.Role == was.Role && s.Epoch == was.Epoch && s.Leader == was.Leader && s.Voted == was.Voted {
		return // all of this was checked after the previous step
	}
	if last := k.epochs[n.key()]; s.Epoch < last {
		k.c.w.Fail("K5", "node %d is in epoch %d after %d", n.id, s.Epoch, last)
	}
	k.epochs[n.key()] = s.Epoch
	if s.Role == raft.Leader {
		if n.role.Role != raft.Leader || n.role.Epoch != s.Epoch {
			k.elected(n.id, s)
		}
		k.is(n.id, s.Epoch)
		if life, ok := k.lives[s.Epoch]; ok && life != n.life {
			k.c.w.Fail("K1", "node %d was restarted and leads epoch %d again", n.id, s.Epoch)
		}
		k.lives[s.Epoch] = n.life
	}
	if s.Leader != kafka.NoBroker {
		k.is(s.Leader, s.Epoch)
	}
	if s.Voted.ID != kafka.NoBroker {
		k.voted(n.key(), s.Epoch, s.Voted.ID)
	}
}

// elected checks that a majority voted for a new leader.
func (k *electionCheck) elected(id kafka.BrokerID, s *raft.Status) {
	votes := 0
	for _, v := range s.Voters.Voters() {
		key := k.c.node(v.Key.ID).key()
		if !v.Key.Directory.IsZero() {
			key = v.Key
		}
		if v.Key.ID == id || k.votes[ballot{key, s.Epoch}] == id {
			votes++
		}
	}
	if votes <= s.Voters.Len()/2 {
		k.c.w.Fail("K1", "node %d leads epoch %d with %d votes of %d voters", id, s.Epoch, votes, s.Voters.Len())
	}
}

func (k *electionCheck) is(leader kafka.BrokerID, epoch kafka.LeaderEpoch) {
	if other, ok := k.leaders[epoch]; ok && other != leader {
		k.c.w.Fail("K1", "nodes %d and %d lead epoch %d", other, leader, epoch)
	}
	k.leaders[epoch] = leader
}

func (k *electionCheck) voted(voter raft.ReplicaKey, epoch kafka.LeaderEpoch, candidate kafka.BrokerID) {
	b := ballot{voter, epoch}
	if other, ok := k.votes[b]; ok && other != candidate {
		k.c.w.Fail("K5", "node %v voted for %d and for %d in epoch %d", voter, other, candidate, epoch)
	}
	k.votes[b] = candidate
}

func (k *electionCheck) message(_, to kafka.BrokerID, req kmsg.Request, resp kmsg.Response) {
	q, ok := req.(*kmsg.VoteRequest)
	if !ok || q.Topics[0].Partitions[0].PreVote {
		return
	}
	m := resp.(*kmsg.VoteResponse)
	if len(m.Topics) == 1 && m.Topics[0].Partitions[0].VoteGranted {
		p := &q.Topics[0].Partitions[0]
		k.voted(k.c.node(to).key(), kafka.LeaderEpoch(p.CandidateEpoch), kafka.BrokerID(p.CandidateID))
	}
}
