package raft_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// scenario runs the commands of TestInteraction for tests in which only the outcome matters.
type scenario struct {
	*quorum
	t *testing.T
}

func newScenario(t *testing.T, nodes string) scenario {
	s := scenario{&quorum{now: time.UnixMilli(1_000_000)}, t}
	s.play(nodes + " first=200ms") // node 1 becomes the leader
	return s
}

// play runs commands and returns the output. Each command is followed by five seconds in which all
// messages are delivered.
func (s scenario) play(commands ...string) string {
	s.t.Helper()
	s.out.Reset()
	for _, c := range commands {
		s.step(c)
		for range 500 {
			s.step("deliver", "advance 10ms")
		}
	}
	return s.out.String()
}

// step runs commands and nothing else.
func (s scenario) step(commands ...string) {
	s.t.Helper()
	for _, c := range commands {
		if err := s.do(strings.Fields(c)); err != nil {
			s.t.Fatalf("%s: %v", c, err)
		}
	}
}

// compact replaces a node's committed log with a snapshot.
func (s scenario) compact(id int) {
	m := s.nodes[id-1]
	m.snapshot(m.r.Status().HighWatermark)
}

func (s scenario) expectVoters(want string) {
	s.t.Helper()
	if got := fmt.Sprint(ids(s.nodes[0].r.Voters())); got != want {
		s.t.Fatalf("the voters are %s, want %s", got, want)
	}
}

// TestAutoJoin tests that a new controller joins the voters, and that a removed one stays removed,
// even when its log no longer shows that it was a voter.
func TestAutoJoin(t *testing.T) {
	s := newScenario(t, "nodes 3 observers=1 dynamic autojoin")
	s.expectVoters("[1 2 3 4]")
	s.play("ask 1 remove id=4")
	s.expectVoters("[1 2 3]")
	s.compact(4)
	s.play("crash 4", "start 4")
	s.expectVoters("[1 2 3]")
	s.play("ask 1 add id=4")
	s.expectVoters("[1 2 3 4]")

	// This controller is removed while it is down, and finds out from a snapshot.
	s.play("crash 3", "ask 1 remove id=3")
	s.compact(1)
	s.play("start 3", "crash 3", "start 3")
	s.expectVoters("[1 2 4]")
}

// TestAutoJoinAfterTruncation loses the record that adds a controller before it is committed. The
// controller was not removed, so it should join again.
func TestAutoJoinAfterTruncation(t *testing.T) {
	s := newScenario(t, "nodes 3 observers=1 dynamic")
	s.autoJoin = true
	s.step("crash 4", "start 4", "deliver", "isolate 2", "isolate 3", "ask 1 add id=4", "deliver")
	if got := s.nodes[3].r.Voters().Len(); got != 4 {
		t.Fatalf("node 4 knows %d voters, want 4", got)
	}
	s.play("crash 1", "crash 4", "join 2", "join 3", "start 1")
	s.expectVoters("[1 2 3]")
	s.play("start 4", "status")
	s.expectVoters("[1 2 3 4]")
}

// TestAddBroker tries to add a broker to the voters. It fetches like a controller, but would never
// vote.
func TestAddBroker(t *testing.T) {
	s := newScenario(t, "nodes 1 observers=1 dynamic")
	s.brokers = []kafka.BrokerID{2}
	if out := s.play("ask 1 add id=2"); !strings.Contains(out, "INVALID_REQUEST") {
		t.Error("the request was not refused")
	}
	s.expectVoters("[1]")
}

// TestOutdatedVoters starts a voter that was down while all the others that it knows were replaced.
// The leader can't reach it, so it must ask the bootstrap servers, which are nodes 1 and 2.
func TestOutdatedVoters(t *testing.T) {
	s := newScenario(t, "nodes 5 dynamic")
	leader := func() kafka.BrokerID { return s.nodes[0].r.Status().Leader }
	change := func(changes ...string) {
		for _, c := range changes {
			s.play(fmt.Sprintf("ask %d %s", leader(), c))
		}
	}
	change("remove id=2", "remove id=1")
	s.expectVoters("[3 4 5]")
	s.play("crash 5")
	change("add id=1", "add id=2", "remove id=5", "remove id=4", "remove id=3")
	s.play("crash 3", "crash 4", "start 5", "status")
	if got := s.nodes[4].r.Status(); got.Leader != leader() || fmt.Sprint(ids(got.Voters)) != "[1 2]" {
		t.Errorf("node 5 has leader %d and voters %v", got.Leader, ids(got.Voters))
	}
}

// TestUpdateVoter tests that a leader refuses an impossible range of levels, and counts a valid
// update as a sign of life.
func TestUpdateVoter(t *testing.T) {
	s := newScenario(t, "nodes 3")
	if out := s.play("ask 1 update id=2 max=-1"); !strings.Contains(out, "UpdateRaftVoter INVALID_REQUEST") {
		t.Error("the range from 0 to -1 was not refused")
	}
	s.step("crash 2", "crash 3", "advance 2s", "ask 1 update id=2", "advance 2s")
	if role := s.nodes[0].r.Status().Role; role != raft.Leader {
		t.Errorf("node 1 is %v", role)
	}
}
