package zkclient

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf"
)

// retryPause separates two rounds over all servers. It is about as long as ZooKeeper's election.
const retryPause = 250 * time.Millisecond

// errRefused marks the failures that another attempt with the same server would not cure.
var errRefused = errors.New("refused")

// connect tries the servers in turn, until one accepts, all have refused, or the time is over.
func (c *Client) connect(caller context.Context) (*conn, string, error) {
	ctx, cancel := context.WithTimeout(caller, c.options.ConnectionTimeout)
	defer cancel()
	defer context.AfterFunc(c.alive, cancel)()
	causes, refused := map[string]string{}, 0
	for ctx.Err() == nil && refused < len(c.options.Servers) {
		refused = 0
		for range c.options.Servers {
			c.next++
			server := c.options.Servers[c.next%len(c.options.Servers)]
			conn, err := c.attempt(ctx, server)
			if err == nil {
				c.failing = false
				c.log.Info("connected to ZooKeeper", "server", server, "sessionTimeout", conn.timeout)
				return conn, server, nil
			}
			if causes[server] == "" || (err != errSilent && ctx.Err() == nil) { // the last one is cut short
				causes[server] = server + ": " + err.Error()
			}
			if errors.Is(err, errRefused) {
				refused++
			}
			if ctx.Err() != nil {
				break
			}
		}
		if !c.failing && caller.Err() == nil && c.alive.Err() == nil {
			c.failing = true
			c.log.Warn("cannot connect to ZooKeeper", "error", joined(causes))
		}
		if refused < len(c.options.Servers) {
			select {
			case <-ctx.Done():
			case <-time.After(retryPause):
			}
		}
	}
	switch {
	case c.alive.Err() != nil:
		return nil, "", errClosed
	case caller.Err() != nil:
		return nil, "", fmt.Errorf("connect: %w (%s)", caller.Err(), joined(causes))
	case refused == len(c.options.Servers):
		return nil, "", errors.New(joined(causes))
	}
	return nil, "", fmt.Errorf("no connection within %v: %s", c.options.ConnectionTimeout, joined(causes))
}

func joined(causes map[string]string) string {
	return strings.Join(slices.Sorted(maps.Values(causes)), "; ")
}

// attempt connects to one server. It gets a share of the time, so that a frozen server leaves some
// for the others.
func (c *Client) attempt(ctx context.Context, server string) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.ConnectionTimeout/time.Duration(len(c.options.Servers)))
	defer cancel()
	raw, err := dial(ctx, server)
	if err != nil {
		return nil, plainly(err)
	}
	conn := newConn(raw)
	stop := context.AfterFunc(ctx, func() { conn.fail(errSilent) })
	err = c.handshake(ctx, conn, server)
	if !stop() {
		err = errSilent
	}
	if err != nil {
		conn.fail(err)
		return nil, err
	}
	return conn, nil
}

// dial connects to a random address of a server, because one name may stand for a whole ensemble.
func dial(ctx context.Context, server string) (conn net.Conn, err error) {
	host, port, _ := net.SplitHostPort(server)
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	for _, i := range rand.Perm(len(addresses)) {
		if conn, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(addresses[i], port)); err == nil {
			break
		}
	}
	return conn, err
}

// handshake sets up TLS, opens a session and logs in.
func (c *Client) handshake(ctx context.Context, conn *conn, server string) error {
	id := c.identityOf(conn.Conn, server)
	if c.options.TLS != nil {
		conn.Conn = tls.Client(conn.Conn, c.options.TLS.ClientOr(id.host, func(cert *x509.Certificate, isFor, mayBeFor func(string) bool) bool {
			return id.owns(ctx, cert, isFor, mayBeFor)
		}))
	}
	conn.in = bufio.NewReaderSize(conn.Conn, 64<<10)
	err := conn.open(c.options.SessionTimeout)
	switch {
	case err == nil && c.options.Login == nil:
		return nil
	case err == nil:
		return c.login(ctx, conn, id)
	case tlsconf.Rejected(err):
		return fmt.Errorf("TLS was %w: %s; check the zookeeper.ssl.* keys", errRefused, withOwnKeys(err))
	}
	return fmt.Errorf("%w; check that ZooKeeper has a quorum, and that the port and the zookeeper.ssl.* keys are the brokers'", plainly(err))
}

// login runs the SASL exchange.
func (c *Client) login(ctx context.Context, conn *conn, id identity) error {
	mechanism := c.options.Login
	refusal := func(cause error) error {
		return fmt.Errorf("the login with %s was %w: %w; use the Client section of the brokers' JAAS file, "+
			"or -Dzookeeper.sasl.client=false if they don't log in", mechanism.Name(), errRefused, cause)
	}
	exchange, token, err := id.authenticate(ctx, mechanism, c.options.CanonicalHost)
	if err != nil {
		return fmt.Errorf("log in with %s: %w", mechanism.Name(), err)
	}
	for done := false; !done || len(token) > 0; {
		challenge, err := conn.sasl(token)
		switch {
		case errors.Is(err, errCredentials):
			return refusal(err)
		case err != nil:
			return fmt.Errorf("log in with %s: %w", mechanism.Name(), plainly(err))
		case done:
			return nil
		}
		if done, token, err = exchange.Challenge(challenge); err != nil {
			return refusal(err)
		}
	}
	return nil
}
