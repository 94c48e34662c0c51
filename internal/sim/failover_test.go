package sim

import (
	"flag"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

var losses = flag.Int("losses", 50, "how often TestEpochPerFailover loses the leader")

// TestEpochPerFailover loses the leader again and again: alternately as a process, whose
// connections are refused, and as a machine that goes silent. Each loss should begin exactly one
// epoch, and the return of the old leader should begin none.
func TestEpochPerFailover(t *testing.T) {
	t.Parallel()
	w := NewWorld(1)
	c := NewRaftCluster(w, RaftConfig{
		Voters: 3, Net: NetConfig{MinDelay: 200 * time.Microsecond, MaxDelay: 2 * time.Millisecond}, ProposeEvery: 100 * time.Millisecond, RecordSize: 100,
	}, nil)
	run := func(d time.Duration) {
		t.Helper()
		if err := w.Run(w.Now.Add(d)); err != nil {
			t.Fatal(err)
		}
	}
	leader := func() (*raftNode, kafka.LeaderEpoch) {
		t.Helper()
		var found *raftNode
		for range 100 {
			for _, n := range c.nodes {
				if n.up && n.replica.Status().Role == raft.Leader && (found == nil || n.replica.Status().Epoch > found.replica.Status().Epoch) {
					found = n
				}
			}
			if found != nil {
				return found, found.replica.Status().Epoch
			}
			run(100 * time.Millisecond)
		}
		t.Fatal("no leader for ten seconds")
		return nil, 0
	}
	for _, n := range c.nodes {
		n.start()
	}
	c.workload(w.Now.Add(24 * time.Hour))
	run(5 * time.Second)
	for i := range *losses {
		n, epoch := leader()
		n.crashWith(false, i%2 == 0)
		if _, next := leader(); next != epoch+1 {
			t.Errorf("loss %d: epoch %d followed epoch %d", i, next, epoch)
		}
		run(time.Second)
		n.start()
		run(5 * time.Second)
		if _, last := leader(); last != epoch+1 {
			t.Errorf("loss %d: epoch %d began after the return of node %d", i, last, n.id)
		}
	}
}
