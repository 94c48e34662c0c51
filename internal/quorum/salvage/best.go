package salvage

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/quorum/raft"
)

// Best returns the most complete copy: the one with the highest epoch and, among those, the longest
// log, as in an election. copies must not be empty.
func Best(copies []*Copy) *Copy {
	return slices.MaxFunc(copies, func(a, b *Copy) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.End, b.End))
	})
}

// Coverage compares the copies with the voters of the lost quorum.
type Coverage struct {
	Voters []raft.ReplicaKey // last known voters; without directory ids for a static quorum
	Found  []raft.ReplicaKey // voters whose copies were found
	// MayLackRecords contains the voters in Found whose copies may lack records that they
	// acknowledged.
	MayLackRecords []raft.ReplicaKey
	// Complete reports whether the best copy is guaranteed to contain every committed record.
	Complete bool
	// Majority reports whether the voters that were found can elect a leader on their own.
	Majority bool
}

// Compare returns the Coverage of the copies. The voters of a static quorum aren't in the log, but
// each node records them in quorum-state.
func Compare(copies []*Copy) Coverage {
	best := Best(copies)
	var s Coverage
	for _, v := range best.Voters.Voters() {
		s.Voters = append(s.Voters, v.Key)
	}
	if best.KRaft == 0 {
		s.Voters = nil
		noted := best
		for _, c := range copies {
			if len(noted.Election.Voters) == 0 {
				noted = c
			}
		}
		for _, id := range noted.Election.Voters {
			s.Voters = append(s.Voters, raft.ReplicaKey{ID: id})
		}
	}
	electors := 0
	for _, v := range s.Voters {
		found, reliable, votes := false, false, false
		for _, c := range copies {
			if v.Matches(raft.ReplicaKey{ID: c.Meta.NodeID, Directory: c.Meta.DirectoryID}) {
				found, reliable, votes = true, reliable || !c.forgetful(), votes || c.votes()
			}
		}
		if found {
			s.Found = append(s.Found, v)
		}
		if found && !reliable {
			s.MayLackRecords = append(s.MayLackRecords, v)
		}
		if votes {
			electors++
		}
	}
	n, found := len(s.Voters), len(s.Found)-len(s.MayLackRecords)
	s.Majority = n > 0 && electors >= majority(n)
	s.Complete = meetsMajority(n, found)
	if best.KRaft > 0 {
		// A change of the voters missing here took effect with its own record, and was committed by
		// a majority of the new set. It may have removed one of the voters found.
		s.Complete = s.Complete && meetsMajority(n+1, found) && (n == 1 || meetsMajority(n-1, found-1))
	}
	return s
}

// votes reports whether a voter that starts with this copy takes part in elections.
func (c *Copy) votes() bool { return !c.Election.CatchingUp && !c.Shortened }

// forgetful reports whether the node may have acknowledged records that this copy lacks, because
// the copy is an old backup or lacks its end, or because the node lost its disk and had not yet
// caught up.
func (c *Copy) forgetful() bool {
	if c.Election.Epoch < 0 || c.Election.CatchingUp || c.Shortened {
		return true // without quorum-state, the copy is a backup
	}
	if c.KRaft > 0 || c.Image == nil {
		return false // a new directory makes a new voter
	}
	// A static voter keeps its id when its directory is formatted again. If the node is also a
	// broker, it then registers the new directory. A copy that has this registration also has
	// everything before it.
	b := c.Image.Broker(c.Meta.NodeID)
	return b != nil && len(b.LogDirs) > 0 && !slices.Contains(b.LogDirs, c.Meta.DirectoryID)
}

func majority(voters int) int { return voters/2 + 1 }

// meetsMajority reports whether any set of found voters intersects every majority. A committed
// record is on a majority, so at least one of them has it.
func meetsMajority(voters, found int) bool {
	return voters > 0 && found > voters-majority(voters)
}
