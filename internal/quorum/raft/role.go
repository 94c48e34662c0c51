package raft

// Role is the role of a replica in its current epoch.
//
// A replica changes its role as follows:
//
//	Unattached   → Prospective  the election timeout passed, and this node is a voter
//	Prospective  → Candidate    a majority would vote for it (pre-vote, KIP-996)
//	             → Follower or Unattached  a majority would not, or the pre-vote timed out
//	Candidate    → Leader       a majority voted for it
//	             → Prospective  it lost or timed out, after a backoff
//	Leader       → Resigned     stopping, asked to, or no majority fetched for 1.5 fetch timeouts
//	Resigned     → Unattached   in the next epoch, after the election timeout
//	Follower     → Prospective  the leader was silent for a fetch timeout
//	any          → Unattached, Follower  a higher epoch was seen
//
// A node that is not a voter only moves between Unattached and Follower, unless its removal may be
// uncommitted (see mayStand). A controller still responds to vote requests in this case, because it
// may be in a voter set that it has not fetched yet.
type Role int8

const (
	Unattached Role = iota
	Prospective
	Candidate
	Leader
	Follower
	Resigned
)

// String returns the role as Kafka's metric current-state prints it.
func (r Role) String() string {
	return [...]string{"unattached", "prospective", "candidate", "leader", "follower", "resigned"}[r]
}
