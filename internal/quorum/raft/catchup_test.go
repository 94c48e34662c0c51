package raft_test

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/quorum/raft"
)

// TestCatchUpWithOutdatedVoters grows a quorum from one voter to three. The first voter then starts
// with only the beginning of its log, in which there are one or two voters. It should neither lead
// nor vote until it has caught up.
func TestCatchUpWithOutdatedVoters(t *testing.T) {
	for voters := 1; voters <= 2; voters++ {
		s := newScenario(t, "nodes 1 observers=2 dynamic")
		s.play("ask 1 add id=2", "ask 1 add id=3", "crash 1")
		m := s.nodes[0]
		m.log, m.election.CatchingUp = m.log[:voters], true
		s.step("start 1")
		if got := m.r.Status(); got.Role == raft.Leader || got.Voters.Len() != voters {
			t.Errorf("%d voters: node 1 is %v with voters %v", voters, got.Role, ids(got.Voters))
			continue
		}
		s.out.Reset()
		s.step("ask 1 vote from=2 pre=1 epoch=2 last=1 offset=9")
		if !strings.Contains(s.out.String(), "granted=false") {
			t.Errorf("%d voters: node 1 voted", voters)
		}
		s.play("status", "propose 2 1", "propose 3 1")
		if m.r.Status().CatchingUp {
			t.Errorf("%d voters: node 1 has not caught up", voters)
		}
	}
}

// TestTearTakesOtherVoters starts the first voter without the records that added the other two.
func TestTearTakesOtherVoters(t *testing.T) {
	s := newScenario(t, "nodes 1 observers=2 dynamic")
	s.play("ask 1 add id=2", "ask 1 add id=3", "crash 1")
	m := s.nodes[0]
	m.log, m.election.TornLog, m.election.HadOthers = m.log[:1], true, true
	s.step("start 1")
	if got := m.r.Status(); got.Role == raft.Leader || !got.CatchingUp {
		t.Fatalf("node 1 is %v; catching up: %v", got.Role, got.CatchingUp)
	}
	s.play("status", "propose 2 1", "propose 3 1")
	if got := m.r.Status(); got.CatchingUp || got.Voters.Len() != 3 || m.election.TornLog {
		t.Errorf("node 1 has not caught up: voters %v, %+v", ids(got.Voters), m.election)
	}
}
