package raft

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// TestCompareVoters shows that a node warns if the leader has other voters in its configuration.
func TestCompareVoters(t *testing.T) {
	f := func(epoch kafka.LeaderEpoch, leaders []kafka.BrokerID, warns bool) {
		t.Helper()
		r := &Raft{epoch: 2, cfg: Config{StaticVoters: NewVoterSet(Voter{Key: ReplicaKey{ID: 1}}, Voter{Key: ReplicaKey{ID: 2}}, Voter{Key: ReplicaKey{ID: 3}})}}
		var l LeaderChange
		for _, id := range leaders {
			l.Voters = append(l.Voters, ReplicaKey{ID: id})
		}
		r.compareVoters(l, epoch)
		if got := len(r.ready.Notes) > 0; got != warns {
			t.Errorf("the leader has %v: warned %v, want %v", leaders, got, warns)
		}
	}
	f(2, []kafka.BrokerID{3, 1, 2}, false)
	f(2, []kafka.BrokerID{3}, true)
	f(2, []kafka.BrokerID{1, 2, 4}, true)
	f(1, []kafka.BrokerID{1}, false) // a leader from before the quorum grew
}
