package zkclient

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

// Client is a connection to a ZooKeeper ensemble. A call that finds no working connection makes a
// new one. Calls may be concurrent. But one whose context ends closes the connection, and that
// fails the others too.
type Client struct {
	options Options
	log     *slog.Logger

	alive    context.Context // ends with Close
	stop     context.CancelFunc
	sessions sync.WaitGroup
	dns      resolver // for a server's names

	// turn is a lock that a caller can give up waiting for. It guards the fields below.
	turn    chan struct{}
	current *session // nil before the first connection
	next    int      // counts through options.Servers
	failing bool     // the log says that connecting fails
}

var errClosed = errors.New("the client is closed")

// New returns a client that connects on its first use.
func New(o Options, log *slog.Logger) *Client {
	c := &Client{options: o, log: log, dns: net.DefaultResolver, turn: make(chan struct{}, 1), next: rand.IntN(1 << 16)}
	c.alive, c.stop = context.WithCancel(context.Background())
	return c
}

// Close ends the session and all calls.
func (c *Client) Close() {
	c.stop()
	c.turn <- struct{}{} // no session starts after this
	<-c.turn
	c.sessions.Wait()
}

// use calls f with a session. The library's calls have no context, so only the end of the
// connection interrupts them.
func (c *Client) use(ctx context.Context, f func(*session) error) error {
	s, err := c.session(ctx)
	if err == nil {
		stop := context.AfterFunc(ctx, func() { s.conn.fail(errAbandoned) })
		err = f(s)
		if !stop() && err != nil {
			err = fmt.Errorf("wait for %s: %w", s.server, ctx.Err())
		}
	}
	if err != nil {
		return fmt.Errorf("zookeeper.connect=%s: %w", c.options.Connect, err)
	}
	return nil
}

var errAbandoned = errors.New("another request was canceled")

// session returns the current session, or a new one if that has failed.
func (c *Client) session(ctx context.Context) (*session, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch {
	case c.alive.Err() != nil:
		return nil, errClosed
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case c.current != nil && c.current.conn.failure() == nil:
		return c.current, nil
	}
	conn, server, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	s := &session{conn: conn, server: server, chroot: c.options.Chroot}
	var events <-chan zk.Event
	s.zk, events, err = zk.Connect([]string{server}, c.options.SessionTimeout,
		zk.WithHostProvider(&onlyOnce{}), zk.WithDialer(conn.dial), zk.WithLogger(silent{}), zk.WithMaxConnBufferSize(maxRequest))
	if err != nil {
		conn.fail(err)
		return nil, err
	}
	c.sessions.Go(conn.send)
	c.sessions.Go(func() {
		select {
		case <-c.alive.Done():
		case <-conn.failed.Done():
			if err := conn.failure(); err != errAbandoned {
				c.log.Warn("lost the connection to ZooKeeper", "server", server, "error", err)
			}
		}
		s.zk.Close() // ends all calls, and waits a second at most for the server to end the session
		conn.fail(errClosed)
		for range events { // until the library's goroutines have ended
		}
	})
	c.current = s
	return s, nil
}

// session is a connection that is logged in, with the library on top of it.
type session struct {
	zk     *zk.Conn
	conn   *conn
	server string
	chroot string
}

// path returns the server's name for a path within the chroot.
func (s *session) path(path string) string {
	if path == "/" && s.chroot != "" {
		return s.chroot
	}
	return s.chroot + path
}

// explain describes the error of a request.
func (s *session) explain(verb, path string, err error) error {
	const identity = "use the brokers' identity: the Client section of their JAAS file in KAFKA_OPTS, or their zookeeper.ssl.keystore.location"
	switch cause := s.conn.failure(); {
	case errors.Is(err, zk.ErrNoAuth):
		return fmt.Errorf("%s %s: no permission; %s", verb, path, identity)
	case errors.Is(err, zk.ErrInvalidACL):
		return fmt.Errorf("%s %s: zookeeper.set.acl=true, but ZooKeeper knows no identity of this client; %s", verb, path, identity)
	case cause != nil:
		err = fmt.Errorf("lost the connection to %s: %w", s.server, cause)
	}
	return fmt.Errorf("%s %s: %w", verb, path, err)
}

// onlyOnce is the library's list of servers. It resolves no names. After the first server it
// reports that all have been tried, so the library pauses until it is closed.
type onlyOnce struct{ used bool }

func (*onlyOnce) Init([]string) error { return nil }
func (*onlyOnce) Len() int            { return 1 }
func (*onlyOnce) Connected()          {}

func (o *onlyOnce) Next() (server string, allTried bool) {
	allTried, o.used = o.used, true
	return "", allTried
}

// dial is the library's dialer.
func (c *conn) dial(string, string, time.Duration) (net.Conn, error) { return c, c.failure() }

// silent drops the library's log. The connection knows the causes better.
type silent struct{}

func (silent) Printf(string, ...any) {}
