package backuploop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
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
	idle   map[peer.Endpoint][]*peer.Client // each has at most one connection
	opened map[peer.Endpoint]int64          // connections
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

// NewNetwork doesn't connect yet. The end of ctx fails all requests. An empty clientID stands for
// the login's client.id, or else highwater-backup.
func NewNetwork(ctx context.Context, login *Login, clientID string) *Network {
	return &Network{ctx: ctx, idle: map[peer.Endpoint][]*peer.Client{}, opened: map[peer.Endpoint]int64{}, config: peer.Config{
		ClientID:         cmp.Or(clientID, login.conf.Get("client.id"), "highwater-backup"),
		SoftwareVersion:  kafka.Release,
		Security:         peer.Security{TLS: login.TLS, SASL: login.SASL},
		ConnectTimeout:   max(0, login.conf.Duration("socket.connection.setup.timeout.ms")),
		IdleTime:         max(0, login.conf.Duration("connections.max.idle.ms")),
		MaxResponseBytes: maxResponse,
	}}
}

// Request implements backup.Network. It sets the version of req. The error for a login or a
// certificate that was rejected matches describe.ErrDenied.
func (n *Network) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	to, err := peer.ParseEndpoint(address)
	if err := cmp.Or(err, n.ctx.Err()); err != nil {
		return nil, err
	}
	c := n.take(to)
	defer n.giveBack(to, c)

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
func (n *Network) take(to peer.Endpoint) *peer.Client {
	n.mu.Lock()
	defer n.mu.Unlock()
	idle := n.idle[to]
	if len(idle) == 0 {
		config := n.config
		config.Dial = n.countedDial(to)
		return peer.New(config, slog.New(slog.DiscardHandler)) // the callers report failures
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

func (n *Network) giveBack(to peer.Endpoint, c *peer.Client) {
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
