// Package blackhole loses the traffic between nodes on purpose, for highwatertest and the console's
// lab. It has no goroutines.
package blackhole

import (
	"context"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
)

// Network carries the connections between the nodes. A cut loses all bytes without an error, like a
// broken cable. Connections don't survive it: they are closed when it heals.
type Network struct {
	owner func(port int) int

	mu     sync.Mutex // guards the fields below
	cuts   map[pair]bool
	conns  map[*conn]pair
	healed chan struct{} // closed and replaced by Heal
}

// pair is two nodes, the lower id first.
type pair [2]int

func pairOf(a, b int) pair { return pair{min(a, b), max(a, b)} }

// New returns a whole network. owner returns the node that listens on a port.
func New(owner func(port int) int) *Network {
	return &Network{owner: owner, cuts: map[pair]bool{}, conns: map[*conn]pair{}, healed: make(chan struct{})}
}

// Dialer returns how one node connects to the others.
func (n *Network) Dialer(from int) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, kind, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		number, _ := strconv.Atoi(port) // the dial reports a bad one
		between := pairOf(from, n.owner(number))
		for healed := n.obstacle(between); healed != nil; healed = n.obstacle(between) {
			select {
			case <-healed:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		socket, err := new(net.Dialer).DialContext(ctx, kind, address)
		if err != nil {
			return nil, err
		}
		c := &conn{Conn: socket, network: n}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns[c] = between
		c.cut.Store(n.cuts[between])
		return c, nil
	}
}

// obstacle returns nil if two nodes reach each other, and otherwise what to wait for.
func (n *Network) obstacle(p pair) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cuts[p] {
		return n.healed
	}
	return nil
}

// Reaches returns the number of nodes that one reaches, including itself.
func (n *Network) Reaches(id, nodes int) (count int) {
	for other := 1; other <= nodes; other++ {
		if n.obstacle(pairOf(id, other)) == nil {
			count++
		}
	}
	return count
}

// Healed reports whether nothing is cut.
func (n *Network) Healed() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.cuts) == 0
}

// Cut separates two nodes.
func (n *Network) Cut(a, b int) {
	p := pairOf(a, b)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[p] = true
	for c, between := range n.conns {
		if between == p {
			c.cut.Store(true)
		}
	}
}

// Heal ends all cuts.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.cut.Load() {
			_ = c.Conn.Close() // its node connects again
		}
	}
	clear(n.cuts)
	close(n.healed)
	n.healed = make(chan struct{})
}

type conn struct {
	net.Conn
	network *Network
	cut     atomic.Bool
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if !c.cut.Load() {
			return n, err
		} else if err != nil {
			return 0, err
		}
	}
}

func (c *conn) Write(p []byte) (int, error) {
	if c.cut.Load() {
		_, err := c.Conn.Write(nil) // fails once the connection is closed
		return len(p), err
	}
	return c.Conn.Write(p)
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	delete(c.network.conns, c)
	c.network.mu.Unlock()
	return c.Conn.Close()
}
