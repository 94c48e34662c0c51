package node_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// names is a DNS server in this process, which uses it for all lookups until the test ends.
type names struct {
	mu    sync.Mutex
	known bool           // whether names resolve, which they do to 127.0.0.1
	asked map[string]int // number of failed lookups per name
}

func newNames(t *testing.T) *names {
	s := &names{asked: map[string]int{}}
	old := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = old })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		here, there := net.Pipe()
		go s.serve(there)
		return here, nil
	}}
	return s
}

// serve answers the queries on a connection. Each consists of a length and a 12-byte header,
// followed by the name (RFC 1035).
func (s *names) serve(c net.Conn) {
	defer c.Close()
	for {
		var size [2]byte
		if _, err := io.ReadFull(c, size[:]); err != nil {
			return
		}
		q := make([]byte, binary.BigEndian.Uint16(size[:]))
		if _, err := io.ReadFull(c, q); err != nil {
			return
		}
		var labels []string
		at := 12
		for ; q[at] != 0; at += 1 + int(q[at]) {
			labels = append(labels, string(q[at+1:at+1+int(q[at])]))
		}
		at += 5 // the end of the name, the type and the class
		v4 := q[at-3] == 1
		a := append(q[:2:2], 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0)
		a = append(a, q[12:at]...)
		switch known := s.ask(strings.Join(labels, "."), v4); {
		case !known:
			a[3] |= 3 // no such name
		case v4:
			a[7] = 1
			a = append(a, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1)
		}
		if _, err := c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(a))), a...)); err != nil {
			return
		}
	}
}

func (s *names) ask(name string, count bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known && count {
		s.asked[name]++
	}
	return s.known
}

// startLate starts nodes while no name resolves. Once each name has been looked up the given number
// of times, the names resolve, and the nodes must start to serve.
func (s *names) startLate(t *testing.T, cs []*config.Broker, times int, names ...string) (nodes []*node.Node) {
	t.Helper()
	started := make(chan struct{})
	go func() {
		defer close(started)
		nodes = startAll(t, cs)
	}()
	wait.Equal(t, "", func() string {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, n := range names {
			if s.asked[n] < times {
				return n + " was not looked up again"
			}
		}
		return ""
	})
	select {
	case <-started:
		t.Fatal("the nodes serve although they can't know a controller")
	default:
	}
	s.mu.Lock()
	s.known = true
	s.mu.Unlock()
	<-started
	return nodes
}

// TestNamesOfVotersResolveLate starts controllers before DNS knows any of them. They should look up
// the names again at each attempt to connect, and elect a leader without a restart.
func TestNamesOfVotersResolveLate(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	s := newNames(t)
	cs := formatCluster(t, 3)
	hosts := []string{"one.controllers.test", "two.controllers.test", "three.controllers.test"}
	for _, c := range cs {
		for i := range c.Voters {
			c.Voters[i].Host = hosts[i]
		}
	}
	nodes := s.startLate(t, cs, 5, hosts...)
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() { stop(t, n) })
	}
	wg.Wait()
}

// TestNamesOfBootstrapServersResolveLate tests the same for a broker that finds the controllers
// only through controller.quorum.bootstrap.servers.
func TestNamesOfBootstrapServersResolveLate(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	s := newNames(t)
	d := newDynamicCluster(t, 1, 1)
	const host = "bootstrap.controllers.test"
	d.configs[1].Bootstrap[0].Host = host
	d.nodes[0] = start(t, d.configs[0])
	d.nodes[1] = s.startLate(t, d.configs[1:], 3, host)[0]
	d.stop()
}
