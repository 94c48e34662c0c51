package backuploop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/transport/peer"
)

// Network implements backup.Network.
//
// A broker answers the requests of a connection one after another. So each request gets a
// connection to itself, and never waits behind a large or a waiting Fetch. The callers' concurrency
// bounds the connections. A response's records and strings point into the buffer that it was read
// into.
type Network struct {
	ctx    context.Context
	config peer.Config

	mu     sync.Mutex
	idle   map[peer.Endpoint][]*link // each has at most one connection
	opened map[peer.Endpoint]int64   // connections
}

// link is a client that has one request at a time.
type link struct {
	*peer.Client
	offered atomic.Pointer[[]byte] // for the response to that request
}

// buffer leaves small responses alone. Those of a login are kept for longer than a request.
func (l *link) buffer(size int) []byte {
	const small = 64 << 10
	if size <= small {
		return nil
	}
	if b := l.offered.Swap(nil); b != nil && size <= len(*b) {
		return (*b)[:size:size]
	}
	return nil
}

// Login has a client's properties, and the login that they describe. Networks may share one.
type Login struct {
	clientconf.Login
	conf *clientconf.Config
}

// NewLogin reads the files that the properties name. No properties give PLAINTEXT. log may be nil.
func NewLogin(properties map[string]string, log *slog.Logger) (*Login, error) {
	conf, err := clientconf.New(clientconf.Admin, properties)
	if err != nil {
		return nil, err
	}
	conf.LogTo(log)
	login, err := conf.Login()
	return &Login{login, conf}, err
}

// maxResponse is three times the largest request that a broker takes by default. It is less than
// the length that a TLS alert seems to announce to a client without TLS.
const maxResponse = 300 << 20

// keptRequest is well above the megabyte at which a request of a restore is full.
const keptRequest = 4 << 20

// NewNetwork doesn't connect yet. The end of ctx fails all requests. An empty clientID stands for
// the login's client.id, or else highwater-backup.
func NewNetwork(ctx context.Context, login *Login, clientID string) *Network {
	return &Network{ctx: ctx, idle: map[peer.Endpoint][]*link{}, opened: map[peer.Endpoint]int64{}, config: peer.Config{
		ClientID:         cmp.Or(clientID, login.conf.Get("client.id"), "highwater-backup"),
		SoftwareVersion:  kafka.Release,
		Security:         peer.Security{TLS: login.TLS, SASL: login.SASL},
		ConnectTimeout:   max(0, login.conf.Duration("socket.connection.setup.timeout.ms")),
		IdleTime:         max(0, login.conf.Duration("connections.max.idle.ms")),
		MaxResponseBytes: maxResponse,
		KeptRequestBytes: keptRequest,
	}}
}

// Request implements backup.Network. It sets the version of req. The error for a login or a
// certificate that was rejected matches describe.ErrDenied.
func (n *Network) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	return n.RequestInto(nil, address, req, timeout)
}

// RequestInto is like Request, but reads a large response into a buffer, if it fits. Nothing writes
// to the buffer after the call.
func (n *Network) RequestInto(buffer []byte, address string, req kmsg.Request, timeout time.Duration) (_ kmsg.Response, failure error) {
	to, err := peer.ParseEndpoint(address)
	if err := cmp.Or(err, n.ctx.Err()); err != nil {
		return nil, err
	}
	c := n.take(to)
	c.offered.Store(&buffer)
	defer func() {
		c.offered.Store(nil)
		if buffer != nil && failure != nil {
			c.Close() // it may still be reading
		} else {
			n.giveBack(to, c)
		}
	}()

	type result struct {
		resp kmsg.Response
		err  error
	}
	done := make(chan result, 1)
	c.Send(to, req, timeout, func(resp kmsg.Response, err error) { done <- result{resp, err} })
	select {
	case r := <-done:
		if errors.Is(r.err, peer.ErrRejected) {
			return nil, fmt.Errorf("%w: %w", describe.ErrDenied, r.err)
		}
		return r.resp, r.err
	case <-n.ctx.Done():
		c.Close() // until then, c may read req
		return nil, n.ctx.Err()
	}
}

// take prefers the client that was used last, so that spare connections reach their idle time.
func (n *Network) take(to peer.Endpoint) *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	idle := n.idle[to]
	if len(idle) == 0 {
		config, l := n.config, new(link)
		config.Dial, config.Buffer = n.countedDial(to), l.buffer
		l.Client = peer.New(config, slog.New(slog.DiscardHandler)) // the callers report failures
		return l
	}
	n.idle[to] = idle[:len(idle)-1]
	return idle[len(idle)-1]
}

func (n *Network) countedDial(to peer.Endpoint) peer.Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := peer.DefaultDial()(ctx, network, address)
		n.mu.Lock()
		defer n.mu.Unlock()
		n.opened[to]++
		return conn, err
	}
}

// Connections counts the attempts to connect to an address. While it stays the same, the same
// process answers there.
func (n *Network) Connections(address string) int64 {
	to, _ := peer.ParseEndpoint(address) // no connection is made to a malformed one
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.opened[to]
}

func (n *Network) giveBack(to peer.Endpoint, c *link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.idle[to] = append(n.idle[to], c)
}

// Close closes all connections. Call it after the last request has returned.
func (n *Network) Close() {
	for _, clients := range n.idle {
		for _, c := range clients {
			c.Close()
		}
	}
}
