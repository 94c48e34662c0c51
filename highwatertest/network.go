package highwatertest

import (
	"context"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
)

// network carries the connections between the nodes. A cut loses all bytes without an error, like a
// broken cable. Connections don't survive it: they are closed when it heals.
type network struct {
	owners map[string]int // the node that listens on each port

	mu     sync.Mutex // guards the fields below
	cuts   map[pair]bool
	conns  map[*conn]pair
	healed chan struct{} // closed and replaced by heal
}

// pair is two nodes, the lower id first.
type pair [2]int

func pairOf(a, b int) pair { return pair{min(a, b), max(a, b)} }

func newNetwork() *network {
	return &network{owners: map[string]int{}, cuts: map[pair]bool{}, conns: map[*conn]pair{}, healed: make(chan struct{})}
}

func (n *network) listens(id int, port int) { n.owners[strconv.Itoa(port)] = id }

// dialer returns how one node connects to the others.
func (n *network) dialer(from int) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, kind, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		between := pairOf(from, n.owners[port])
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
func (n *network) obstacle(p pair) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cuts[p] {
		return n.healed
	}
	return nil
}

// reaches returns the number of nodes that one reaches, including itself.
func (n *network) reaches(id, nodes int) (count int) {
	for other := 1; other <= nodes; other++ {
		if n.obstacle(pairOf(id, other)) == nil {
			count++
		}
	}
	return count
}

func (n *network) whole() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.cuts) == 0
}

func (n *network) cut(p pair) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[p] = true
	for c, between := range n.conns {
		if between == p {
			c.cut.Store(true)
		}
	}
}

func (n *network) heal() {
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
	network *network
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
