package liveness

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	moment = 30 * time.Millisecond
	long   = 20 * time.Second
)

func TestIdleNodesSendNothing(t *testing.T) {
	for _, id := range (ids{1, 2, 4, 9}) {
		w := newWorld(t, id)
		w.pings = 0
		w.expect(long, "")
		if w.pings > 0 || w.sent.number > 0 || w.suspects != nil {
			t.Errorf("node %d: %d pings, report %v, suspects %v", id, w.pings, w.sent, w.suspects)
		}
	}
}

// On an idle quorum, a voter's fetch proves contact only as of its previous one. With the shortest
// silence, the controller must also ping those voters if they are its only followers.
func TestIdleControllerKeepsItsLease(t *testing.T) {
	w := newWorld(t, 1, func(b []Broker) { b[0].Silence = time.Second })
	w.SetVoters(w.now, ids{1, 2, 3})
	w.SetController(w.now, 1, true)
	w.run(5 * time.Second)
	for end := w.now.Add(long); w.now.Before(end); w.run(10 * time.Millisecond) {
		if w.Replaceable(w.now, partition{w, 2}) {
			t.Fatalf("after %v, writes with acks=1 wait", w.now.Sub(w.began))
		}
	}
}

func TestSignOfLifeAllocatesNothing(t *testing.T) {
	w := newWorld(t, 1)
	e := Event{Kind: ReplicaFetch, Node: 2, Epoch: 102, Conn: connection(2, ReplicaFetch)}
	if n := testing.AllocsPerRun(100, func() { w.Step(w.now, e) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestWitness(t *testing.T) {
	w := newWorld(t, 2)
	w.set(stalled, 1)
	w.finds(long, present)
	w.set(healthy, 1)
	w.run(time.Second)
	w.set(frozen, 1)
	w.finds(silence-moment, present)
	w.finds(2*moment, silent)
	w.set(healthy, 1)
	w.finds(moment, present)
	w.set(exited, 1)
	w.finds(moment, gone)
	w.finds(refusal-step, gone)
	w.finds(2*step, refuses)
}

// The address of a container may vanish with its process.
func TestClosedWithoutRefusal(t *testing.T) {
	w := newWorld(t, 2, likeKafka(1))
	w.set(exited, 1)
	w.set(frozen, 1)
	w.finds(reconnect-moment, present)
	w.finds(2*moment, gone)
	w.finds(long, gone)
}

// A new process must not speak for its predecessor. It may not even be a broker.
func TestRegistrationOfPredecessor(t *testing.T) {
	w := newWorld(t, 1, func(b []Broker) { b[0].Incarnation[0] = 1 })
	w.set(frozen, 2, 3)
	w.expect(long, "")
	if w.pings > 0 || w.sent.number > 0 || w.Epoch() != -1 {
		t.Errorf("%d pings, report %v, epoch %d", w.pings, w.sent, w.Epoch())
	}
}

func TestKafkaMayBeSilent(t *testing.T) {
	w := newWorld(t, 2, likeKafka(1))
	w.set(frozen, 1)
	w.finds(long, present)
	w.set(exited, 1)
	w.finds(moment, gone)

	w = newWorld(t, 1, likeKafka(2))
	w.set(frozen, 2)
	w.expect(long, "")
}

func TestPausedNodeAccusesNobody(t *testing.T) {
	w := newWorld(t, 2)
	w.set(frozen, 1)
	w.run(silence - 2*step)
	w.now = w.now.Add(pause + step)
	w.finds(silence-overdue-moment, present)
	w.finds(2*moment, silent)
}

func TestIsolatedNodeAccusesNobody(t *testing.T) {
	f := func(b behavior, wait time.Duration, want finding) {
		t.Helper()
		w := newWorld(t, 2)
		w.set(b, 1, 9)
		w.finds(long, present)
		w.set(frozen, 1)
		w.set(healthy, 9) // it answers after 500 ms
		w.finds(500*time.Millisecond+wait-moment, present)
		w.finds(2*moment, want)
	}
	f(frozen, silence-overdue, silent)
	f(exited, reconnect, gone)
}

func TestSilentFollower(t *testing.T) {
	w := newWorld(t, 1)
	w.set(stalled, 2) // it is alive, but doesn't fetch
	w.expect(silence-moment, "")
	w.expect(2*moment, "follower_silent")
	if !slices.Equal(w.followers.Silent, ids{2}) || w.sent.missed != nil {
		t.Errorf("followers %+v, report %v", w.followers, w.sent.missed)
	}
	w.followers = Followers{}
	w.run(overdue + step)
	if w.followers.Silent == nil {
		t.Error("the verdict is not repeated")
	}
	w.set(healthy, 2)
	w.expect(time.Second, "follower_returned")
	if w.followers.Silent != nil {
		t.Errorf("followers %+v", w.followers)
	}
}

// These are the signs of a leader that has been replaced, or of a proxy's restart.
func TestMisleadingVerdicts(t *testing.T) {
	w := newWorld(t, 1)
	w.set(frozen, 9)
	w.set(stalled, 2, 3)
	w.expect(long, "")
	w = newWorld(t, 1)
	w.set(exited, 9, 2, 3)
	w.run(200 * time.Millisecond)
	w.set(healthy, 9, 2, 3)
	w.expect(long, "")
}

func TestLostFollower(t *testing.T) {
	w := newWorld(t, 1)
	w.set(exited, 2)
	w.expect(long, "follower_silent") // the controller could fence it
	w.set(exited, 9, 3)
	w.run(2 * refusal)
	if !slices.Equal(w.followers.Lost, ids{2, 3}) {
		t.Errorf("followers %+v", w.followers)
	}
}

func TestUnlisted(t *testing.T) {
	w := newWorld(t, 2, func(b []Broker) { b[0].Leaders, b[1].Leaders = ids{1, 2}, ids{1, 2} })
	w.set(frozen, 1)
	w.finds(2*silence, silent)
	if w.HiddenBrokers() != nil {
		t.Error("a broker that still leads is unlisted")
	}
	w.brokers[0].Leaders, w.brokers[1].Leaders = ids{2}, ids{2}
	w.SetBrokers(w.now, w.brokers)
	w.run(moment)
	if !slices.Equal(w.HiddenBrokers(), ids{1}) {
		t.Errorf("unlisted: %v", w.HiddenBrokers())
	}
}

func TestSilentBroker(t *testing.T) {
	w := newWorld(t, 9)
	w.witness(silent, 2, 3)
	w.expect(long, "") // the controller hears it
	w.witness(present, 3)
	w.set(frozen, 1)
	w.expect(long, "") // a neighbor hears it
	w.witness(silent, 3)
	w.expect(moment, "broker_silent")
	if len(w.suspects) != 1 || !w.suspects[0].Absent || !slices.Equal(w.suspects[0].Witnesses, ids{2, 3}) {
		t.Errorf("suspects %+v", w.suspects)
	}
	w.witness(present, 3)
	w.expect(moment, "")
	if w.suspects[0].Witnesses != nil {
		t.Errorf("suspects %+v, although a neighbor hears the broker", w.suspects)
	}
	w.set(healthy, 1)
	w.expect(time.Second, "broker_returned")
	if w.suspects != nil {
		t.Errorf("suspects %+v", w.suspects)
	}
}

func TestDarkNeighborHasNoSay(t *testing.T) {
	w := newWorld(t, 9)
	w.set(frozen, 1, 2)
	w.witness(silent, 3)
	w.expect(silence-moment, "")
	w.expect(2*moment, "broker_silent")
}

func TestOvertakenReportIsIgnored(t *testing.T) {
	w := newWorld(t, 9)
	w.witness(silent, 2, 3)
	old := w.reports[3]
	w.witness(present, 3)
	w.reports[3] = old
	w.set(frozen, 1)
	w.expect(long, "")
}

// A node that becomes the controller again forgets the findings of a report, but not its number.
func TestOvertakenReportAfterElection(t *testing.T) {
	f := func(overtaken bool, want string) {
		t.Helper()
		w := newWorld(t, 9)
		w.witness(silent, 2, 3)
		if overtaken {
			old := w.reports[3]
			w.witness(present, 3)
			w.reports[3] = old
		}
		w.SetController(w.now, 8, false)
		w.SetController(w.now, 9, true)
		w.set(frozen, 1)
		w.expect(long, want)
	}
	f(true, "")
	f(false, "broker_silent") // the next heartbeat brings the findings back
}

func TestEndedBroker(t *testing.T) {
	w := newWorld(t, 9)
	w.set(exited, 1)
	w.expect(moment, "")
	if len(w.suspects) != 1 || !w.suspects[0].Disconnected {
		t.Errorf("suspects %+v", w.suspects)
	}
	w.witness(gone, 2, 3)
	w.expect(moment, "broker_disconnected")
	w.expect(refusal-2*step, "")
	w.expect(3*step, "broker_ended")
	// Its successor fetches the metadata before it registers.
	w.request(1, MetadataFetch)
	w.expect(moment, "")
	if len(w.suspects) != 1 || !w.suspects[0].Disconnected {
		t.Errorf("suspects %+v", w.suspects)
	}
}

func TestProxyRestart(t *testing.T) {
	for _, behind := range []ids{{4}, {1, 2, 3, 4}} {
		w := newWorld(t, 9)
		w.set(exited, behind...)
		w.run(400 * time.Millisecond)
		w.set(healthy, behind...)
		w.expect(long, "")
	}
}

// A firewall rejects the controller's pings, and the brokers have lost their way to it. The other
// voter has not.
func TestControllerBehindFirewall(t *testing.T) {
	f := func(lost ids, want string, edit ...func([]Broker)) {
		t.Helper()
		w := newWorld(t, 9, edit...)
		w.SetVoters(w.now, ids{8, 9})
		w.run(time.Second)
		w.set(exited, lost...)
		w.expect(long, want)
	}
	f(ids{1, 2, 3}, "")
	f(ids{1, 2, 3, 4}, "")
	f(ids{1, 2, 3, 4}, "", likeKafka(1, 2, 3, 4))
	f(ids{4}, "broker_ended") // it has no neighbors
	f(ids{1}, "broker_ended", likeKafka(1, 2, 3, 4))
}

// A new controller has never had a connection from the broker.
func TestNewController(t *testing.T) {
	f := func(report finding, want string, edit ...func([]Broker)) {
		t.Helper()
		w := newWorld(t, 8, edit...)
		w.others[1] = exited
		w.SetController(w.now, 8, true)
		w.witness(report, 2, 3)
		w.expect(long, want)
	}
	f(present, "")
	f(silent, "broker_silent")
	f(refuses, "broker_disconnected broker_ended")
	f(refuses, "broker_disconnected", likeKafka(1))
}

func TestLease(t *testing.T) {
	f := func(w *world, d time.Duration, remain int, want bool) {
		t.Helper()
		for end := w.now.Add(d); w.now.Before(end); w.run(10 * time.Millisecond) {
			if w.Replaceable(w.now, partition{w, remain}) != want {
				t.Fatalf("after %v: replaceable is %v", w.now.Sub(w.began), !want)
			}
		}
	}
	w := newWorld(t, 1)
	w.set(frozen, 2, 3)
	f(w, long, 2, false) // the controller hears it

	w = newWorld(t, 1)
	w.set(frozen, 9, 3)
	f(w, long, 2, false) // a follower hears it
	w.said = nil
	w.set(frozen, 2)
	w.expect(silence+step, "isolated")
	f(w, long, 2, true)
	f(w, moment, 3, false)
	w.set(healthy, 9, 2, 3)
	f(w, silence, 2, true) // the news of a replacement may be on its way
	w.expect(time.Second, "reconnected")
	f(w, long, 2, false)

	// What has waited in a socket during a pause proves nothing.
	sent := w.now
	w.now = w.now.Add(silence)
	w.request(2, ReplicaFetch)
	w.Step(w.now, Event{Kind: MetadataAnswered, Node: 9, Sent: sent})
	f(w, moment, 2, true)

	w = newWorld(t, 1)
	w.set(exited, 9, 2, 3)
	f(w, moment, 2, true) // the others don't wait for the silence either

	w = newWorld(t, 1)
	w.set(exited, 9)
	w.run(moment)
	f(w, long, 2, false) // the followers take over at once

	// A controller that has resigned, and brokers that no longer follow, prove nothing.
	w = newWorld(t, 1)
	w.set(frozen, 9)
	w.set(stalled, 2, 3)
	for range 20 {
		w.run(step)
		w.Step(w.now, Event{Kind: KindOf(&kmsg.FetchResponse{ErrorCode: 6}), Node: 9, Sent: w.now})
	}
	f(w, moment, 2, true)

	w = newWorld(t, 1, likeKafka(3))
	w.set(frozen, 9, 2, 3)
	f(w, long, 2, false) // there can't be enough witnesses

	w = newWorld(t, 1)
	w.SetController(w.now, 1, true)
	w.set(frozen, 2, 3, 4)
	f(w, long, 2, false) // it is the only voter
}
