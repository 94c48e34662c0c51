package raft_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// expectLeader checks that all these nodes have committed the leader's whole log, and its voters.
func (s scenario) expectLeader(leader kafka.BrokerID, voters string, nodes ...int) {
	s.t.Helper()
	end := s.nodes[leader-1].r.Status().LogEnd
	for _, id := range nodes {
		got := s.nodes[id-1].r.Status()
		if got.Leader != leader || got.HighWatermark != end || fmt.Sprint(ids(got.Voters)) != voters {
			s.t.Fatalf("want leader %d and voters %s, with everything committed:\n%s", leader, voters, s.status())
		}
	}
}

func (s scenario) status() string {
	s.out.Reset()
	s.step("status")
	return s.out.String()
}

// The leader of two voters removes itself, and only its own log has the record. The other voter
// needs its vote, but has the shorter log. So the old leader must be elected once more.
func TestLeaderOfTwoRemovesItself(t *testing.T) {
	f := func(meanwhile ...string) {
		t.Helper()
		s := newScenario(t, "nodes 2 dynamic")
		s.step("isolate 1", "ask 1 remove id=1")
		s.play(meanwhile...)
		s.play("join 1", "status")
		s.expectLeader(2, "[2]", 1, 2)
	}
	f("status")
	f("crash 1", "start 1")
	f("crash 1", "lose 1 quorum-state", "start 1")
	f("crash 2", "start 2")
}

// The leader of four voters removes a follower, and stops when only that follower has the record.
// The other two need its vote, but have shorter logs.
func TestOnlyRemovedFollowerHasRecord(t *testing.T) {
	s := newScenario(t, "nodes 4 dynamic")
	s.step("isolate 2", "isolate 3", "ask 1 remove id=4", "deliver", "crash 1", "join 2")
	s.play("join 3", "status")
	leader := s.nodes[1].r.Status().Leader
	if leader != 2 && leader != 3 {
		t.Fatalf("want leader 2 or 3:\n%s", s.status())
	}
	s.expectLeader(leader, "[1 2 3]", 2, 3, 4)
}

// A node that is being removed doesn't count its own vote.
func TestRemovedLeaderNeedsMajorityOfOthers(t *testing.T) {
	s := newScenario(t, "nodes 3 dynamic")
	s.step("isolate 1", "ask 1 remove id=1", "crash 3")
	s.play("status")
	if out := s.play("join 1"); !strings.Contains(out, "1: prospective") || strings.Contains(out, "1: candidate") {
		t.Errorf("node 1 should ask for pre-votes, and get too few:\n%s", s.status())
	}
}

// A node that knows that its removal is committed asks for no votes.
func TestRemovedVoterDoesNotStand(t *testing.T) {
	s := newScenario(t, "nodes 3 dynamic")
	s.play("ask 1 remove id=3")
	if out := s.play("isolate 3"); strings.Contains(out, "3: prospective") {
		t.Error("node 3 stands for election")
	}
}

// After a restart, a removed node may not know that its removal is committed. It asks for pre-votes
// in vain, and then follows the leader.
func TestRestartedRemovedVoterLeavesLeaderAlone(t *testing.T) {
	s := newScenario(t, "nodes 3 dynamic")
	s.play("ask 1 remove id=3")
	epoch := s.nodes[0].r.Status().Epoch
	s.step("crash 3", "isolate 3", "start 3", "advance 1s", "deliver", "advance 990ms", "deliver", "join 3", "advance 10ms")
	if s.nodes[2].r.Status().Role != raft.Prospective {
		t.Fatalf("node 3 should ask for pre-votes:\n%s", s.status())
	}
	s.play("status")
	s.expectLeader(1, "[1 2]", 1, 2, 3)
	if got := s.nodes[0].r.Status().Epoch; got != epoch {
		t.Errorf("the epoch rose from %d to %d", epoch, got)
	}
}

// No new leader announces itself to a removed node. If all voters that the node knows are silent,
// it must ask the bootstrap servers between its elections.
func TestRemovedVoterSearchesForLeader(t *testing.T) {
	s := newScenario(t, "nodes 1 observers=3 dynamic")
	s.play("ask 1 add id=3", "ask 1 add id=4", "ask 1 remove id=1")
	leader := s.nodes[2].r.Status().Leader
	removed := 7 - leader
	s.play(fmt.Sprintf("ask %d remove id=%d", leader, removed))
	s.step(fmt.Sprintf("crash %d", removed), fmt.Sprintf("start %d", removed))
	// Requests that stay unanswered are unlike refused ones: they leave no pause for a search.
	s.waiting = nil
	for range 200 {
		s.step("advance 100ms")
		if slices.ContainsFunc(s.waiting, func(w waiting) bool { return w.from == removed && w.send.To.ID < 0 }) {
			return
		}
	}
	t.Errorf("node %d has asked no bootstrap server", removed)
}

// Kafka's controllers exit if they learn of a leader whose address is neither in the message nor in
// their voter set. A voter that missed the election learns of the leader from EndQuorumEpoch.
func TestRemovedLeaderResignsWithAddress(t *testing.T) {
	s := newScenario(t, "nodes 2 dynamic")
	s.step("ask 1 remove id=1", "deliver 2->1")
	for _, w := range s.waiting {
		if m, ok := w.send.Msg.(*kmsg.EndQuorumEpochRequest); ok {
			if len(m.LeaderEndpoints) != 1 || m.LeaderEndpoints[0].Host != "n1" {
				t.Errorf("the leader's endpoints are %v, want n1", m.LeaderEndpoints)
			}
			return
		}
	}
	t.Fatalf("node 1 has not resigned:\n%s", s.status())
}

func TestSilentObserverIsForgotten(t *testing.T) {
	s := newScenario(t, "nodes 1 observers=2")
	f := func(seconds, want int) {
		t.Helper()
		for range 4 * seconds {
			s.step("deliver", "advance 250ms")
		}
		if got := s.nodes[0].r.Status().Observers; got != want {
			t.Errorf("%d observers, want %d", got, want)
		}
	}
	s.step("crash 3")
	f(290, 2)
	f(20, 1)
	s.step("start 3")
	f(5, 2)
}
