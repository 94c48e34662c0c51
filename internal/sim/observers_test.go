package sim

import (
	"testing"
	"time"
)

// A new leader announces itself only to voters. Observers must find it soon, although the old one
// neither answers nor refuses.
func TestObserversFindNewLeader(t *testing.T) {
	for seed := range uint64(20) {
		w := NewWorld(seed)
		c := NewRaftCluster(w, RaftConfig{Voters: 3, Observers: 3, Net: NetConfig{MinDelay: time.Millisecond, MaxDelay: 20 * time.Millisecond}}, nil)
		run := func(d time.Duration) {
			t.Helper()
			if err := w.Run(w.Now.Add(d)); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			n.start()
		}
		run(10 * time.Second)
		c.leader().crashWith(true, false)
		for end := w.Now.Add(time.Minute); c.leader() == nil && w.Now.Before(end); {
			run(10 * time.Millisecond)
		}
		run(500 * time.Millisecond)
		for _, n := range c.nodes[3:] {
			if got := n.replica.Status().Leader; got != c.leader().id {
				t.Errorf("seed %d: observer %d follows %d, not %d", seed, n.id, got, c.leader().id)
			}
		}
	}
}
