package safety

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// describe returns the description of leader 1 at a time. The other arguments are the times of the
// last fetches of voter 2 and observer 3.
func describe(now, voter, observer int64) *kmsg.DescribeQuorumResponseTopicPartition {
	at := func(id int32, ms int64) replicaState {
		return replicaState{ReplicaID: id, LastFetchTimestamp: ms, LastCaughtUpTimestamp: ms}
	}
	return &kmsg.DescribeQuorumResponseTopicPartition{
		LeaderID: 1, CurrentVoters: []replicaState{at(1, now), at(2, voter)}, Observers: []replicaState{at(3, observer)},
	}
}

func TestProof(t *testing.T) {
	var p Liveness
	f := func(q *kmsg.DescribeQuorumResponseTopicPartition, recent, proven, decided bool, broker Contact) {
		t.Helper()
		p.Add(q)
		got := fmt.Sprint(p.Voters(false), p.Voters(true), p.Decided(), p.Broker(3), p.Broker(1))
		if want := fmt.Sprint([]Voter{{1, true}, {2, recent}}, []Voter{{1, true}, {2, proven}}, decided, broker, Proven); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	// Both are alive.
	f(describe(1000, 900, 900), true, false, false, NotFetched)
	f(describe(1500, 1400, 1400), true, false, false, FetchedOnce)
	f(describe(1600, 1400, 1400), true, false, false, FetchedOnce)
	f(describe(2000, 1900, 1900), true, true, true, Proven)

	// Both have died, and their last fetches were still waiting at the leader.
	p = Liveness{}
	f(describe(1000, 900, 900), true, false, false, NotFetched)
	f(describe(1500, 1400, 1400), true, false, false, FetchedOnce)
	f(describe(3400, 1400, 1400), true, false, false, FetchedOnce)
	f(describe(3401, 1400, 1400), false, false, true, Silent)

	// The leader has never heard of them.
	p = Liveness{}
	f(describe(1000, -1, -1), false, false, true, NotFetched)
	f(describe(3001, -1, -1), false, false, true, Silent)
	if !p.NeverCaughtUp() {
		t.Error("voter 2 counts as seen")
	}

	// Controller 2 has a new disk. Its fetches are not those of the voter.
	p = Liveness{}
	for now := int64(1000); now < 1400; now += 100 {
		q := describe(now, 900, now)
		q.Observers[0].ReplicaID, q.Observers[0].ReplicaDirectoryID = 2, [16]byte{1}
		f(q, true, false, false, NotFetched)
	}
	if p.Broker(2) != Proven || p.NeverCaughtUp() {
		t.Errorf("broker 2: %v, unseen voter: %v", p.Broker(2), p.NeverCaughtUp())
	}
}
