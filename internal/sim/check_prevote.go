package sim

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// preVoteCheck checks pre-votes (K9):
//   - When a node grants a pre-vote, its epoch and its vote don't change.
//   - A node raises the epoch only after a majority has granted it a pre-vote.
//   - A follower that hears its leader grants none.
//   - Only voters become leaders, and nodes that don't know that their removal is committed.
type preVoteCheck struct {
	noCheck
	// epochs has the last epoch of each node.
	epochs map[raft.ReplicaKey]kafka.LeaderEpoch
	// granted has who granted a node a pre-vote in its present epoch.
	granted map[kafka.BrokerID][]kafka.BrokerID
	// follows is since when a node has been the follower of its leader.
	follows map[kafka.BrokerID]time.Time
	// heard has the followers whose last request to the leader succeeded, and when it did.
	heard map[kafka.BrokerID]time.Time
}

func newPreVoteCheck(c *RaftCluster) *preVoteCheck {
	return &preVoteCheck{noCheck: noCheck{c}, epochs: make(map[raft.ReplicaKey]kafka.LeaderEpoch), granted: make(map[kafka.BrokerID][]kafka.BrokerID),
		follows: make(map[kafka.BrokerID]time.Time), heard: make(map[kafka.BrokerID]time.Time)}
}

// requestTimeout is controller.quorum.request.timeout.ms.
const requestTimeout = 2 * time.Second

// fetchTimeout is controller.quorum.fetch.timeout.ms.
const fetchTimeout = 2 * time.Second

func (k *preVoteCheck) answered(n *raftNode, by kafka.BrokerID, sent time.Time, req kmsg.Request, resp kmsg.Response) {
	// A paused node may have given up the request before it sees the response.
	late := n.measure(k.c.w.Now.Sub(sent)) >= requestTimeout
	if (resp == nil || late) && by == n.role.Leader {
		delete(k.heard, n.id)
	}
	if resp == nil {
		return
	}
	switch q := req.(type) {
	case *kmsg.VoteRequest:
		p := &q.Topics[0].Partitions[0]
		if m, ok := resp.(*kmsg.VoteResponse); ok && p.PreVote && len(m.Topics) == 1 && m.Topics[0].Partitions[0].VoteGranted &&
			kafka.LeaderEpoch(p.CandidateEpoch) == n.role.Epoch {
			k.granted[n.id] = append(k.granted[n.id], by)
		}
	case *kmsg.FetchRequest:
		if n.role.Role != raft.Follower || n.role.Leader != by || sent.Before(k.follows[n.id]) || late {
			return
		}
		p := &q.Topics[0].Partitions[0]
		code, epoch, _ := partitionAnswer(resp)
		delete(k.heard, n.id)
		if code == 0 && epoch == int32(n.role.Epoch) && p.CurrentLeaderEpoch == epoch && p.FetchOffset == n.role.LogEnd {
			k.heard[n.id] = k.c.w.Now
		}
	}
}

// hears reports whether a follower hears its leader. After a pause, its fetch timeout can end
// before it has seen a request fail.
func (k *preVoteCheck) hears(n *raftNode) bool {
	at, ok := k.heard[n.id]
	return ok && n.measure(k.c.w.Now.Sub(at)) < fetchTimeout
}

func (k *preVoteCheck) message(from, to kafka.BrokerID, req kmsg.Request, resp kmsg.Response) {
	if _, ok := req.(*kmsg.EndQuorumEpochRequest); ok {
		delete(k.heard, to)
	}
	q, ok := req.(*kmsg.VoteRequest)
	if !ok || !q.Topics[0].Partitions[0].PreVote {
		return
	}
	n := k.c.node(to)
	if n.replica == nil {
		return
	}
	p := &q.Topics[0].Partitions[0]
	before, now := n.role, n.replica.Status()
	m := resp.(*kmsg.VoteResponse)
	if len(m.Topics) != 1 {
		return
	}
	// Use the epoch of the response because the node's own timer may have bumped its current epoch
	// in the same step.
	if epoch := kafka.LeaderEpoch(m.Topics[0].Partitions[0].LeaderEpoch); epoch > max(before.Epoch, kafka.LeaderEpoch(p.CandidateEpoch)) {
		k.c.w.Fail("K9", "a pre-vote brought node %d from epoch %d to %d", to, before.Epoch, epoch)
	}
	if m.Topics[0].Partitions[0].VoteGranted {
		k.c.Stats["pre-votes"]++
		if k.hears(n) && !n.replica.Comparing() && before.Role == raft.Follower && kafka.LeaderEpoch(p.CandidateEpoch) <= before.Epoch {
			k.c.w.Fail("K9", "node %d grants node %d a pre-vote in epoch %d and hears leader %d", to, from, before.Epoch, before.Leader)
		}
		if now.Epoch == before.Epoch && now.Voted != before.Voted {
			k.c.w.Fail("K9", "a pre-vote changed the vote of node %d in epoch %d", to, now.Epoch)
		}
	}
}

func (k *preVoteCheck) observe(n *raftNode, s *raft.Status) {
	if s.Role != raft.Follower || n.role.Role != raft.Follower || s.Epoch != n.role.Epoch {
		delete(k.heard, n.id)
		k.follows[n.id] = k.c.w.Now
	}
	if last := k.epochs[n.key()]; s.Epoch != last {
		if s.Epoch == last+1 && (s.Role == raft.Candidate || s.Role == raft.Leader) && !k.c.cfg.OldNodes {
			votes := 0
			for _, v := range s.Voters.Voters() {
				if v.Key.ID == n.id || slices.Contains(k.granted[n.id], v.Key.ID) {
					votes++
				}
			}
			if votes <= s.Voters.Len()/2 {
				k.c.w.Fail("K9", "node %d raises the epoch to %d, %d of %d voters would vote for it", n.id, s.Epoch, votes, s.Voters.Len())
			}
		}
		k.epochs[n.key()], k.granted[n.id] = s.Epoch, nil
	}
	if s.Role != raft.Leader || (n.role.Role == raft.Leader && n.role.Epoch == s.Epoch) {
		return
	}
	switch {
	case n.canVote && s.Voters.Contains(n.key()):
	case n.canVote && s.VotersOffset >= s.Committed && k.c.voters.removed[removal{n.key(), s.VotersOffset}]:
		k.c.Stats["removed voters elected"]++
	default:
		k.c.w.Fail("K9", "node %d leads epoch %d without being one of %v", n.id, s.Epoch, s.Voters)
	}
}
