package peer

import (
	"context"
	"io"
	"net"
	"strconv"
	"time"
)

const (
	// watchRetry is the initial delay before reconnecting to a watched node. It doubles up to
	// watchRetryMax while the node closes connections immediately, or while it neither accepts nor
	// refuses them.
	watchRetry    = 100 * time.Millisecond
	watchRetryMax = 10 * time.Second
	// refusals is the number of consecutive refused connections after which a process is considered
	// dead. A host's firewall may refuse a single one while it is being reloaded.
	refusals   = 2
	refusalGap = 10 * time.Millisecond
	// firstRetryMax is the maximum delay for a node that has never accepted a connection, or whose
	// process has exited.
	firstRetryMax = 500 * time.Millisecond
)

// Watcher contains the callbacks for Watch. Each of them may be nil.
type Watcher struct {
	// Closed is called each time the connection closes, before Watch reconnects. It is the only
	// indication if a process is replaced immediately.
	Closed func()
	// Ended is called when the connection has closed and the same address refuses new ones.
	Ended func()
	// Refuses is called repeatedly while nothing listens on the address. Either all addresses have
	// refused connections from the start, or the one that used to accept them has refused them
	// since Ended.
	Refuses func()
	// Returned is called when the address accepts connections again after Ended. Either something
	// else had refused them, such as a proxy that was restarting, or a different process now uses
	// the port.
	Returned func()
}

// Watch detects the end of a node's process. The kernel then immediately closes its connections and
// refuses new ones, long before a session times out. Watch keeps an idle connection open to the
// first address that accepts one. When that connection closes and the same address refuses a new
// one, the process is considered dead. Watch doesn't detect a hanging process, a network partition
// or a lost host, because none of these cause a refused connection.
//
// An address that has never accepted a connection proves nothing, because it may refer to something
// else from here, like localhost in a container.
//
// Watch returns immediately, and continues in the background until ctx is done.
func (c *Client) Watch(ctx context.Context, to []Endpoint, w Watcher) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	for _, f := range []*func(){&w.Closed, &w.Ended, &w.Refuses, &w.Returned} {
		if *f == nil {
			*f = func() {}
		}
	}
	c.tasks.Go(func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()
		c.watch(ctx, to, w)
	})
}

func (c *Client) watch(ctx context.Context, to []Endpoint, w Watcher) {
	at, conn := c.reach(ctx, to, w.Refuses)
	for pause := watchRetry; conn != nil; {
		began := time.Now()
		waitForEnd(ctx, conn)
		if ctx.Err() == nil {
			w.Closed()
		}
		var err error
		if conn, err = c.reconnect(ctx, at); Refused(err) {
			w.Ended()
			if _, conn = c.reach(ctx, []Endpoint{at}, w.Refuses); conn != nil {
				w.Returned()
			}
		}
		if time.Since(began) >= watchRetryMax {
			pause = watchRetry // the connection was closed because it was idle or because the network failed
			continue
		}
		if !sleep(ctx, pause) && conn != nil {
			_ = conn.Close()
			return
		}
		pause = min(2*pause, watchRetryMax)
	}
}

// reach connects to the first address that accepts a connection and returns nil when ctx is done.
func (c *Client) reach(ctx context.Context, to []Endpoint, refuses func()) (Endpoint, net.Conn) {
	for pause := watchRetry; ; pause = min(2*pause, firstRetryMax) {
		refused := 0
		for _, e := range to {
			conn, err := c.dialOnly(ctx, e)
			if err == nil {
				return e, conn
			}
			if Refused(err) {
				refused++
			}
		}
		if refused > 0 && refused == len(to) {
			refuses()
		}
		if !sleep(ctx, pause) {
			return Endpoint{}, nil
		}
	}
}

// reconnect connects to an address that has accepted a connection before. It only fails if the
// address refuses or if ctx is done.
func (c *Client) reconnect(ctx context.Context, to Endpoint) (net.Conn, error) {
	refused := 0
	for pause := watchRetry; ; pause = min(2*pause, watchRetryMax) {
		conn, err := c.dialOnly(ctx, to)
		switch {
		case err == nil:
			return conn, nil
		case !Refused(err):
			refused = 0
			if !sleep(ctx, pause) {
				return nil, ctx.Err()
			}
			continue
		}
		if refused++; refused == refusals {
			return nil, err
		}
		if !sleep(ctx, refusalGap) {
			return nil, ctx.Err()
		}
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// dialOnly opens a connection without sending anything.
func (c *Client) dialOnly(ctx context.Context, to Endpoint) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.ConnectTimeout)
	defer cancel()
	return c.cfg.Dial(ctx, "tcp", net.JoinHostPort(to.Host, strconv.Itoa(int(to.Port))))
}

// waitForEnd waits until the other side closes the connection, or ctx is done.
func waitForEnd(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = io.Copy(io.Discard, conn)
}
