//go:build integration

package chaos

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// proxy forwards TCP connections.
type proxy struct {
	t        *testing.T
	addr, to string
	stop     func() // closes the listener and all connections, like the end of a process
}

func newProxy(t *testing.T, to string) *proxy {
	p := &proxy{t: t, addr: unusedAddr(t), to: to}
	p.start()
	t.Cleanup(func() { p.stop() })
	return p
}

// unusedAddr returns an address that refuses connections.
func unusedAddr(t *testing.T) string {
	ports, err := freeport.Find(1)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", ports[0])
}

func (p *proxy) start() {
	l, err := net.Listen("tcp", p.addr)
	if err != nil {
		p.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	p.stop = func() { l.Close(); cancel(); wg.Wait() }
	wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", p.to)
			if err != nil {
				in.Close()
				continue
			}
			conn, end := context.WithCancel(ctx)
			wg.Go(func() { _, _ = io.Copy(in, out); end() })
			wg.Go(func() { _, _ = io.Copy(out, in); end() })
			wg.Go(func() { <-conn.Done(); in.Close(); out.Close() })
		}
	})
}

// TestProxyRestart restarts proxies in front of listeners while no node fails. No broker should be
// fenced, and no acknowledged record lost. While the controller hears the brokers, no leader should
// change either, which also rules out unclean elections.
func TestProxyRestart(t *testing.T) {
	t.Parallel()
	f := func(name string, l layout, down time.Duration, proxied func(id int, listener string) bool) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var proxies []*proxy
			l.advertise = func(id int, listener, addr string) string {
				if !proxied(id, listener) {
					return addr
				}
				proxies = append(proxies, newProxy(t, addr))
				return proxies[len(proxies)-1].addr
			}
			m := l.startServing(t)
			m.assign("one", 1, 1, 2, 3)
			m.assign("all", 2, 2, 3, 1)
			stopOne, stopAll := m.keepWriting("one", acksOne), m.keepWriting("all", acksAll)
			pause(silence / 2)
			for _, p := range proxies {
				p.stop()
			}
			pause(down)
			for _, p := range proxies {
				p.start()
			}
			pause(2 * silence)
			stopOne()
			stopAll()
			m.await(3)
			m.expectNoFencing()
			if !proxied(4, "CONTROLLER") {
				m.expectFirstLeader([]int32{1, 2, 3}, "one", "all")
			}
		})
	}
	everything := func(int, string) bool { return true }
	f("one broker", brokersAndController(), 200*time.Millisecond, func(id int, _ string) bool { return id == 1 })
	f("all brokers", brokersAndController(), 200*time.Millisecond, func(_ int, listener string) bool { return listener == "PLAINTEXT" })
	f("all listeners", brokersAndController(), 400*time.Millisecond, everything)
	f("all listeners of combined nodes", layout{members: ourMembers(3, both), properties: endlessSessions}, 400*time.Millisecond, everything)
}

// keepWriting writes one record at a time to a topic's leader, past any proxy. The function that it
// returns ends this, and checks that no acknowledged offset was given to a later record.
func (c *cluster) keepWriting(name string, acks int16) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var offsets []int64
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; pause(5 * time.Millisecond) {
			if offset, err := produce(c.Nodes[i%len(c.Nodes)].Addr(), name, 0, acks); err == nil {
				offsets = append(offsets, offset)
			} else {
				i++
			}
		}
	})
	return func() {
		c.t.Helper()
		cancel()
		wg.Wait()
		offsets = append(offsets, c.awaitWrite(name))
		for i := 1; i < len(offsets); i++ {
			if offsets[i] <= offsets[i-1] {
				c.t.Errorf("%s lost the acknowledged records at offsets %d to %d", name, offsets[i], offsets[i-1])
			}
		}
	}
}

// TestUnreachableBrokers replaces the active controller while the brokers' advertised addresses
// refuse connections. A new controller should wait for their heartbeats.
func TestUnreachableBrokers(t *testing.T) {
	t.Parallel()
	l := layout{members: append(ourMembers(2, broker), ourMembers(3, controller)...), properties: endlessSessions}
	l.members[1].properties = []string{"highwater.failure.detection.enable=false"}
	l.advertise = func(_ int, listener, addr string) string {
		if listener == "PLAINTEXT" {
			return unusedAddr(t)
		}
		return addr
	}
	m := l.startServing(t)
	m.assign("detecting", 1, 1)
	m.assign("plain", 1, 2)
	f := func(how string, end func(peer.Node) error) {
		old := m.active()
		m.must(end(old))
		m.state()
		pause(2 * silence)
		if n := fencings(t, m.active()); n > 0 {
			t.Fatalf("brokers were fenced %d times after the active controller was %s", n, how)
		}
		m.must(old.Kill())
		m.SetReachable(old, true)
		m.Start(old)
	}
	f("frozen", func(n peer.Node) error { m.Freeze(n); return nil })
	f("stopped", peer.Node.Stop)
	f("killed", peer.Node.Kill)
	m.expectFirstLeader([]int32{1}, "detecting")
	m.expectFirstLeader([]int32{2}, "plain")
}
