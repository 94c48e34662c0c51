package raftloop

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quorum/raft"
)

func TestMeters(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(1e12 + ms) }
	m := Meters{last: raft.Status{LogEnd: 10}}
	m.observe(at(0), raft.Status{Role: raft.Follower, LogEnd: 14})
	m.observe(at(0), raft.Status{Role: raft.Follower, LogStart: 1000, LogEnd: 1000}) // a snapshot
	m.observe(at(100), raft.Status{Role: raft.Prospective, LogEnd: 1000})
	m.observe(at(200), raft.Status{Role: raft.Candidate, Epoch: 1, LogEnd: 1000})
	m.observe(at(300), raft.Status{Role: raft.Candidate, Epoch: 1, LogEnd: 1000})
	m.observe(at(450), raft.Status{Role: raft.Leader, Epoch: 1, LogEnd: 1001})
	m.proposed(proposal{1, 1003, at(500)})
	m.proposed(proposal{1, 1005, at(500)})
	m.observe(at(600), raft.Status{Role: raft.Leader, Epoch: 1, LogEnd: 1006, HighWatermark: 1003})
	m.observe(at(625), raft.Status{Role: raft.Leader, Epoch: 1, LogEnd: 1006, HighWatermark: 1004})
	m.observe(at(900), raft.Status{Role: raft.Follower, Epoch: 2, LogEnd: 1006, HighWatermark: 1006}) // another leader's records

	now := at(1000)
	got := [...]float64{m.Fetched.Read(now).Max, m.Appended.Read(now).Mean, m.Elections.Read(now).Max, m.Commits.Read(now).Mean}
	if want := [...]float64{4, 3, 250, 125}; got != want || len(m.proposals) > 0 {
		t.Errorf("got %v, want %v; %d proposals are left", got, want, len(m.proposals))
	}
}
