//go:build integration

package chaos

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestFrozenBroker freezes broker 1. It should lose its leaders and its places in ISRs, except
// where too few replicas would remain, and should get the places back when it wakes up.
func TestFrozenBroker(t *testing.T) {
	t.Parallel()
	m := brokersAndController().startServing(t)
	m.assign("led", 1, 1, 2, 3)
	m.assign("followed", 2, 2, 1, 3)
	m.assign("pair-led", 1, 1, 2)
	m.assign("pair-followed", 1, 2, 1)
	m.assign("strict-led", 3, 1, 2, 3)
	m.assign("strict-followed", 3, 2, 1, 3)
	frozen := m.Nodes[0]
	var conns []net.Conn
	for range 10 {
		c, err := net.Dial("tcp", frozen.Addr())
		m.must(err)
		defer c.Close()
		conns = append(conns, c)
	}
	m.expectWrites(100*time.Millisecond, frozen, "led", acksOne)

	m.Freeze(frozen)
	m.awaitWrite("followed")
	m.awaitISR("led", 2, 3)
	m.awaitWrite("led")
	pause(silence)
	m.expectFirstLeader([]int32{2, 3}, "followed")
	m.expectFirstLeader([]int32{1, 2}, "pair-led", "pair-followed")
	m.expectFirstLeader([]int32{1, 2, 3}, "strict-led", "strict-followed")

	// The broker finds these requests when it wakes up, and still takes itself for the leader.
	q := probeRequest("led", 0, acksOne, 500*time.Millisecond)
	for _, c := range conns {
		m.must(sendRequest(c, q, produceVersion))
	}
	m.Thaw(frozen)
	for _, c := range conns {
		if _, err := produced(readResponse(c, q)); !errors.Is(err, kerr.NotLeaderForPartition) && !errors.Is(err, kerr.RequestTimedOut) {
			t.Errorf("the replaced leader answered a write with acks=1 with the error %v", err)
		}
	}
	m.awaitISR("led", 1, 2, 3)
	m.expectFirstLeader([]int32{1, 2, 3}, "followed")
	m.expectNoFencing()
}

// TestFrozenIdleNode freezes combined nodes of a cluster without traffic: first one that isn't the
// active controller, and then the one that is.
func TestFrozenIdleNode(t *testing.T) {
	t.Parallel()
	m := layout{members: ourMembers(3, both), properties: endlessSessions}.startServing(t)
	f := func(name string, frozen peer.Node) {
		id := int32(frozen.ID())
		a, b := id%3+1, (id+1)%3+1
		m.assign(name+"-led", 2, id, a, b)
		m.assign(name+"-followed", 2, a, id, b)
		pause(silence / 2)
		m.Freeze(frozen)
		m.awaitISR(name+"-led", a, b)
		m.awaitISR(name+"-followed", a, b)
		m.Thaw(frozen)
		m.await(3)
	}
	f("voter", m.Nodes[m.active().ID()%3])
	f("active", m.active())
	m.expectNoFencing()
}

// TestFrozenBrokerKeepsTimeouts freezes a broker that has announced no silence. Only its session
// timeout applies. When its process ends, it should lose its leaders without that timeout.
func TestFrozenBrokerKeepsTimeouts(t *testing.T) {
	t.Parallel()
	l := brokersAndController()
	l.members[0].properties = []string{"highwater.failure.detection.enable=false"}
	m := l.startServing(t)
	m.assign("led", 2, 1, 2, 3)
	m.assign("followed", 2, 2, 1, 3)
	m.Freeze(m.Nodes[0])
	pause(3 * silence)
	m.expectFirstLeader([]int32{1, 2, 3}, "led", "followed")
	m.must(m.Nodes[0].Kill())
	m.awaitISR("led", 2, 3)
	m.awaitWrite("led")
	m.awaitWrite("followed")
}

// TestControllerLost freezes the only controller, and later kills it. Writes should go on, and the
// controller should not blame the brokers for its own absence.
func TestControllerLost(t *testing.T) {
	t.Parallel()
	m := brokersAndController().startServing(t)
	m.assign("led", 2, 1, 2, 3)
	lost := m.members[3]
	m.Freeze(lost)
	m.expectWrites(2*silence, m.Nodes[0], "led", acksOne, acksAll)
	m.Thaw(lost)
	m.expectWrites(silence/2, m.Nodes[0], "led", acksOne, acksAll)
	m.expectNoFencing()
	m.must(lost.Kill())
	m.expectWrites(silence, m.Nodes[0], "led", acksOne, acksAll)

	// One follower that hears the leader is enough, so acks=1 doesn't wait for the other.
	m.Freeze(m.Nodes[2])
	pause(3 * silence / 2)
	wait.Until(m.t, "a write with acks=1", func() bool { _, err := produce(m.Nodes[0].Addr(), "led", 0, acksOne); return err == nil })
	m.expectFirstLeader([]int32{1, 2, 3}, "led")
}
