package raft

import "testing"

// TestVotersEqual tests that the order of a voter's endpoints doesn't matter when two sets are
// compared.
func TestVotersEqual(t *testing.T) {
	a, b := Endpoint{"CONTROLLER", "h", 1}, Endpoint{"SECOND", "h", 2}
	f := func(want bool, endpoints ...Endpoint) {
		t.Helper()
		was := NewVoterSet(Voter{Key: ReplicaKey{ID: 1}, Endpoints: []Endpoint{a, b}})
		if got := was.Equal(NewVoterSet(Voter{Key: ReplicaKey{ID: 1}, Endpoints: endpoints})); got != want {
			t.Errorf("%v: equal %v, want %v", endpoints, got, want)
		}
	}
	f(true, a, b)
	f(true, b, a)
	f(false, a)
	f(false, a, Endpoint{"SECOND", "h", 3})
	f(false, a, b, Endpoint{"THIRD", "h", 3})
}
