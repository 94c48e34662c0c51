package sim

import (
	"testing"
	"time"
)

// A new leader announces itself only to voters. Observers must find it soon, although the old one
// neither answers nor refuses.
func TestObserversFindNewLeader(t *testing.T) {
	sweep(t, 20, func(w *World) (*RaftCluster, error) {
		c := NewRaftCluster(w, RaftConfig{Voters: 3, Observers: 3, Net: NetConfig{MinDelay: time.Millisecond, MaxDelay: 20 * time.Millisecond}}, nil)
		return c, play(c, func(s *scenario) {
			s.boot()
			s.sleep(10 * time.Second)
			old := c.leader()
			old.crashWith(true, false)
			next := s.successor(old)
			s.sleep(500 * time.Millisecond)
			for _, n := range c.nodes[3:] {
				require(n.role.Leader == next.id, "observer %d follows %d, not %d", n.id, n.role.Leader, next.id)
			}
		})
	})
}
