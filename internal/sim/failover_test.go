package sim

import (
	"flag"
	"testing"
	"time"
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
	c.workload(w.Now.Add(24 * time.Hour))
	err := play(c, func(s *scenario) {
		s.boot()
		s.sleep(5 * time.Second)
		for i := range *losses {
			n, next := s.leader(), s.leader().role.Epoch+1
			n.crashWith(false, i%2 == 0)
			s.inTime("K11", 10*time.Second, "a leader", func() bool { return s.leader() != nil })
			require(s.leader().role.Epoch == next, "loss %d: epoch %d had no leader", i, next)
			s.sleep(time.Second)
			n.start()
			s.sleep(5 * time.Second)
			require(s.leader().role.Epoch == next, "loss %d: an epoch began after the return of node %d", i, n.id)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
