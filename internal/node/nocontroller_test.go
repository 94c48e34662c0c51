package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/raft"
)

// TestNoController verifies that the warning names the config key and the unreachable controllers.
func TestNoController(t *testing.T) {
	w := &controllerWatch{n: &Node{static: &config.Broker{Voters: []config.Voter{{ID: 1}}}}}
	f := func(wantText, wantUnreachable string) {
		t.Helper()
		if text, unreachable := w.reason(raft.Status{}); !strings.Contains(text, wantText) || unreachable != wantUnreachable {
			t.Errorf("%q, unreachable %q; want %q, %q", text, unreachable, wantText, wantUnreachable)
		}
	}
	one, two := raft.Node{ID: 1, Host: "a", Port: 1}, raft.Node{ID: 2, Host: "b", Port: 2}
	f("controllers in controller.quorum.voters answer", "none")
	w.answered(two, fmt.Errorf("connect to b:2: %w", errors.New("no such host")))
	w.answered(one, errors.New("no answer in time"))
	f("correct their addresses", "a:1 (no answer in time), b:2 (no such host)")
	w.answered(one, nil)
	f("correct their addresses", "b:2 (no such host)")
	w.n.static.Voters = nil
	f("controller.quorum.bootstrap.servers", "b:2 (no such host)")
	if text, _ := w.reason(raft.Status{Superseded: true}); !strings.Contains(text, "quorum-recover has replaced") {
		t.Error(text)
	}
	if text, _ := w.reason(raft.Status{CatchingUp: true}); !strings.Contains(text, "has lost its metadata log") {
		t.Errorf("while it catches up: %q", text)
	}
}

// TestDeadLeader verifies that a follower whose leader doesn't respond counts as having no
// controller.
func TestDeadLeader(t *testing.T) {
	w := &controllerWatch{}
	f := func(role raft.Role, leader kafka.BrokerID, want bool) {
		t.Helper()
		if got := w.leads(raft.Status{Role: role, Leader: leader}); got != want {
			t.Errorf("%v of %d: %t, want %t", role, leader, got, want)
		}
	}
	f(raft.Follower, 1, true)
	f(raft.Follower, kafka.NoBroker, false)
	f(raft.Prospective, 1, false)
	w.answered(raft.Node{ID: 1, Host: "a", Port: 1}, errors.New("connection refused"))
	f(raft.Follower, 1, false)
	f(raft.Follower, 2, true)
	f(raft.Leader, 3, true)
	w.answered(raft.Node{ID: 1, Host: "a", Port: 1}, nil)
	f(raft.Follower, 1, true)
}
