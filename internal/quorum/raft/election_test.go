package raft_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quorum/raft"
)

// lastVoterRunning returns a quorum in which voters 1 and 2 are down and have refused voter 3.
func lastVoterRunning(t *testing.T) scenario {
	t.Helper()
	s := newScenario(t, "nodes 3")
	s.step("crash 1")
	s.play("crash 2")
	if !s.nodes[2].r.Status().MajorityGone {
		t.Fatal("node 3 has not noticed that the other voters are down")
	}
	return s
}

// A follower talks only to its leader, so it doesn't see the other voter return. That voter's old
// refusal must not count when the leader stops later.
func TestFetchClearsOldRefusals(t *testing.T) {
	s := lastVoterRunning(t)
	s.step("isolate 3", "start 1")
	s.play("start 2", "status")
	elected := s.nodes[0].r.Status()
	if elected.Leader != 1 && elected.Leader != 2 {
		t.Fatalf("the leader is %d, want 1 or 2", elected.Leader)
	}
	fetch := fmt.Sprintf("deliver 3->%d", elected.Leader)
	s.step("join 3", fmt.Sprintf("ask 3 begin from=%d epoch=%d", elected.Leader, elected.Epoch), fetch)
	if got := s.nodes[2].r.Status(); got.LogEndEpoch != elected.Epoch {
		t.Fatalf("node 3 has fetched up to epoch %d, want %d", got.LogEndEpoch, elected.Epoch)
	}

	s.step(fmt.Sprintf("crash %d", elected.Leader), fetch)
	if s.nodes[2].r.Status().MajorityGone {
		t.Error("node 3 reports that the majority is gone, but only the leader is down")
	}
}

// BeginQuorumEpoch shows that its sender is running again, even before the first fetch from it.
func TestBeginQuorumEpochClearsRefusalOfSender(t *testing.T) {
	s := lastVoterRunning(t)
	r := s.nodes[2].r
	s.step(fmt.Sprintf("ask 3 begin from=2 epoch=%d", r.Status().Epoch+1))
	if got := r.Status(); got.Leader != 2 || got.MajorityGone {
		t.Errorf("the leader is %d and MajorityGone is %v, want 2 and false", got.Leader, got.MajorityGone)
	}
}

// A leader of five voters needs two fetches. One from before a long pause doesn't count.
func TestFetchBeforePauseKeepsNoLeader(t *testing.T) {
	for _, before := range [][]int{{2}, {2, 3}} { // one of these leaves a single fetch counted
		s := newScenario(t, "nodes 5")
		for _, id := range before {
			s.step(fmt.Sprintf("ask 1 fetch from=%d", id))
		}
		s.now = s.now.Add(time.Minute)
		s.step("ask 1 fetch from=4", "advance 1ms")
		if got := s.nodes[0].r.Status(); got.Role == raft.Leader {
			t.Errorf("fetches from %v, a pause, and one fetch: node 1 still leads", before)
		}
	}
}
