//go:build system

package chaos

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// startLinked starts brokersAndController in the test's network.
func startLinked(t *testing.T) *mixture {
	t.Helper()
	l := brokersAndController()
	l.places = places(len(l.members))
	return l.startServing(t)
}

// TestBrokenLink disconnects brokers 1 and 2. Each should remove the other from its own ISRs, and
// nothing else should change.
func TestBrokenLink(t *testing.T) {
	t.Parallel()
	if !inNetwork(t, 4) {
		return
	}
	m := startLinked(t)
	m.assign("first", 2, 1, 2, 3)
	m.assign("second", 2, 2, 1, 3)
	m.assign("third", 2, 3, 1, 2)
	m.must(apply(between(m.Nodes[:1], m.Nodes[1:2])...))
	m.awaitISR("first", 1, 3)
	m.expectWrites(silence, m.Nodes[0], "first", acksOne, acksAll)
	m.expectFirstLeader([]int32{1, 3}, "first")
	m.expectFirstLeader([]int32{2, 3}, "second")
	m.expectFirstLeader([]int32{1, 2, 3}, "third")
	m.must(apply())
	m.expectFirstLeader([]int32{1, 2, 3}, m.topics...)
	m.expectNoFencing()
}

// TestUnheardBroker disconnects broker 1 from the controller only. It should keep its leaders and
// its places in ISRs.
func TestUnheardBroker(t *testing.T) {
	t.Parallel()
	if !inNetwork(t, 4) {
		return
	}
	m := startLinked(t)
	m.assign("led", 2, 1, 2, 3)
	m.assign("followed", 2, 2, 1, 3)
	m.must(apply(between(m.Nodes[:1], m.members[3:])...))
	pause(2 * silence) // without traffic
	m.expectWrites(2*silence, m.Nodes[0], "led", acksOne, acksAll)
	m.expectFirstLeader([]int32{1, 2, 3}, m.topics...)
	m.expectNoFencing()
}

// TestIsolatedLeader disconnects broker 1 from all other nodes, but not from its client. Once it is
// replaced, it should acknowledge nothing, even if it was frozen and had no time to notice. A
// partition that can't move should still take writes with acks=1.
func TestIsolatedLeader(t *testing.T) {
	t.Parallel()
	if !inNetwork(t, 4) {
		return
	}
	m := startLinked(t)
	old := m.Nodes[0]
	m.assign("pair", 1, 1, 2)
	f := func(name string, frozen bool) {
		m.assign(name, 1, 1, 2, 3)
		c, err := net.Dial("tcp", old.Addr())
		m.must(err)
		defer c.Close()
		m.expectWrites(100*time.Millisecond, old, name, acksOne)
		if frozen {
			m.Freeze(old)
		}
		m.must(apply(between(m.members[:1], m.members[1:])...))
		m.SetReachable(old, false)
		m.awaitISR(name, 2, 3)
		q := probeRequest(name, 0, acksOne, 100*time.Millisecond)
		for i := range 5 {
			m.must(sendRequest(c, q, produceVersion))
			if frozen && i == 0 {
				m.Thaw(old)
			}
			if _, err := produced(readResponse(c, q)); !errors.Is(err, kerr.NotLeaderForPartition) && !errors.Is(err, kerr.RequestTimedOut) {
				t.Fatalf("%s: the replaced leader answered write %d with the error %v", name, i, err)
			}
		}
		m.expectWrites(100*time.Millisecond, old, "pair", acksOne)
		m.must(apply())
		m.SetReachable(old, true)
		m.awaitISR(name, 1, 2, 3)
	}
	f("running", false)
	f("frozen", true)
	m.expectFirstLeader([]int32{1, 2}, "pair")
	m.expectNoFencing()
}

// TestRejectedFollower has a firewall that rejects a leader's connections to a follower. A leader
// needs none, so its writes should go on.
func TestRejectedFollower(t *testing.T) {
	t.Parallel()
	if !inNetwork(t, 3) {
		return
	}
	l := layout{members: ourMembers(3, both), properties: endlessSessions, places: places(3)}
	m := l.startServing(t)
	active := m.active()
	others := except(m.Nodes, active)
	leader, follower := others[0], others[1]
	host, port, err := net.SplitHostPort(follower.Addr())
	m.must(err)
	m.assign("led", 2, int32(leader.ID()), int32(follower.ID()), int32(active.ID()))
	enter := l.places[leader.ID()-1].Exec
	rule := fmt.Sprintf("ip daddr %s tcp dport %s reject with tcp reset", host, port)
	m.must(nft("table inet chaos {\nchain output {\ntype filter hook output priority 0;\n"+rule+"\n}\n}\n", enter...))
	// An idle connection would meet the rule only with its next keepalive, after 15 s.
	sh(t, append(enter, "ss", "--tcp", "--kill", "dst", follower.Addr())...)
	m.expectWrites(3*silence, leader, "led", acksAll)
	m.expectFirstLeader([]int32{1, 2, 3}, "led")
	m.expectNoFencing()
}
