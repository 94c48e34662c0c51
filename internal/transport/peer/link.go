package peer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
)

// call is a pending request.
type call struct {
	req      kmsg.Request
	role     Role
	versions Range
	deadline time.Time
	done     func(kmsg.Response, error)
	id       int32       // correlation id, once sent
	conn     *connection // nil until it is sent
}

// link manages the connection to one endpoint. Its goroutine, run, connects when there is something
// to send, writes, and enforces deadlines.
type link struct {
	c      *Client
	to     Endpoint
	signal chan struct{} // signals that something was queued or that more requests can be sent
	buf    []byte        // buffer into which run encodes requests

	mu        sync.Mutex // guards the fields below
	queued    []*call    // not sent yet
	inFlight  []*call    // sent, in the order of their responses
	nextID    int32
	closed    bool
	left      bool // Leave was called, so run must close the connection
	reviewing bool // the goroutine review runs
}

func newLink(c *Client, to Endpoint) *link {
	return &link{c: c, to: to, signal: make(chan struct{}, 1)}
}

func (l *link) enqueue(k *call) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	if len(l.queued)+len(l.inFlight) >= l.c.cfg.MaxQueued {
		return fmt.Errorf("%s: %w", l.to, ErrQueueFull)
	}
	l.queued = append(l.queued, k)
	if k.hasRole() && !l.reviewing {
		l.reviewing = true
		l.c.tasks.Go(l.review)
	}
	l.wake()
	return nil
}

func (l *link) wake() {
	select {
	case l.signal <- struct{}{}:
	default:
	}
}

func (l *link) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.left = true
	l.wake()
}

func (l *link) takeLeft() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	left := l.left
	l.left = false
	return left
}

func (l *link) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queued)+len(l.inFlight) == 0
}

// sending reports whether a request is in flight.
func (l *link) sending() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.inFlight) > 0
}

// dialed is the result of a connection attempt.
type dialed struct {
	conn *connection
	err  error
}

// run is the link's main goroutine.
func (l *link) run() {
	defer l.c.tasks.Done()
	var (
		conn      *connection
		dialing   chan dialed // not nil during a connection attempt
		attempts  int         // failed attempts since the last success
		notBefore time.Time   // end of the backoff
		used      = time.Now()
		timer     = time.NewTimer(time.Hour)
	)
	defer timer.Stop()
	drop := func(err error) {
		conn.close()
		conn = nil
		l.fail(&l.inFlight, err)
	}
	for {
		now := time.Now()
		next, broken := l.expire(now)
		if broken && conn != nil {
			l.c.log.Debug("request timed out; closing connection", "node", l.to.String())
			drop(fmt.Errorf("%s: %w: another request timed out", l.to, ErrDisconnected))
		}
		if l.takeLeft() {
			err := fmt.Errorf("%s: %w; trying other nodes instead", l.to, ErrDisconnected)
			if conn != nil {
				drop(err)
			}
			l.fail(&l.queued, err)
		}
		switch waiting := l.waiting(); {
		case dialing != nil: // its end wakes the link; an idle time that has passed would make it spin
		case !waiting:
			if !l.idle() {
				used = now
			} else if now.Sub(used) >= l.c.cfg.IdleTime {
				if l.c.forget(l) {
					if conn != nil {
						conn.close()
					}
					return
				}
			}
			next = earlier(next, used.Add(l.c.cfg.IdleTime))
		case conn != nil && conn.used && conn.expiring():
			// Replace the connection once the requests in flight have their responses.
			if !l.sending() {
				drop(ErrDisconnected)
				continue
			}
		case conn != nil:
			used, conn.used = now, true
			if err := l.write(conn); err != nil {
				drop(fmt.Errorf("%s: %w: %w", l.to, ErrDisconnected, err))
				continue
			}
		case now.Before(notBefore):
			next = earlier(next, notBefore)
		default:
			dialing = make(chan dialed, 1)
			l.c.tasks.Add(1)
			go l.dial(dialing)
		}

		timer.Reset(time.Until(next))
		var ended <-chan struct{}
		if conn != nil {
			ended = conn.ended
		}
		select {
		case <-l.signal:
		case <-timer.C:
		case d := <-dialing:
			dialing = nil
			if d.err == nil {
				conn, attempts = d.conn, 0
				break
			}
			wait := reconnectPause(l.c.cfg.Backoff, l.c.cfg.MaxBackoff, attempts)
			attempts++
			notBefore = time.Now().Add(wait)
			l.c.log.Debug("could not connect", "node", l.to.String(), "error", d.err, "retry", wait)
			l.fail(&l.queued, fmt.Errorf("connect to %s: %w", l.to, d.err))
		case <-ended:
			err := conn.err
			l.c.log.Debug("connection closed", "node", l.to.String(), "error", err)
			drop(fmt.Errorf("%s: %w: %w", l.to, ErrDisconnected, err))
		case <-l.c.ctx.Done():
			if conn != nil {
				conn.close()
			}
			if dialing != nil {
				if d := <-dialing; d.conn != nil {
					d.conn.close()
				}
			}
			l.mu.Lock()
			l.closed = true
			l.mu.Unlock()
			l.fail(&l.inFlight, ErrClosed)
			l.fail(&l.queued, ErrClosed)
			return
		}
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// reconnectPause returns the delay before the next connection attempt, using Kafka's formula. It
// doubles with each failed attempt, up to most. A random change of up to a fifth prevents nodes
// that lost the same peer from reconnecting simultaneously.
func reconnectPause(first, most time.Duration, attempts int) time.Duration {
	d := backoff.Backoff{First: first, Max: most}.Pause(attempts)
	return time.Duration(float64(d) * (0.8 + 0.4*rand.Float64()))
}

// waiting reports whether any call can be sent as soon as there is a connection.
func (l *link) waiting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queued) > 0 && len(l.inFlight) < l.c.cfg.MaxInFlight
}

// expire fails the expired calls and returns the next deadline. broken is set if one of them had
// already been sent, so the connection must be closed.
func (l *link) expire(now time.Time) (next time.Time, broken bool) {
	next = now.Add(time.Hour)
	var late []*call
	keep := func(calls []*call) []*call {
		kept := calls[:0]
		for _, k := range calls {
			if now.Before(k.deadline) {
				next = earlier(next, k.deadline)
				kept = append(kept, k)
			} else {
				late = append(late, k)
			}
		}
		clear(calls[len(kept):])
		return kept
	}
	l.mu.Lock()
	l.inFlight = keep(l.inFlight)
	broken = len(late) > 0
	l.queued = keep(l.queued)
	l.mu.Unlock()
	for _, k := range late {
		if k.hasRole() && k.conn != nil {
			k.conn.reset() // see rule 3 in replaced.go
		}
		k.done(nil, fmt.Errorf("%s: %w", l.to, ErrTimeout))
	}
	return next, broken
}

// fail fails all calls in a list.
func (l *link) fail(list *[]*call, err error) {
	l.mu.Lock()
	calls := *list
	*list = nil
	l.mu.Unlock()
	for _, k := range calls {
		k.done(nil, err)
	}
}

// write sends as many queued calls as MaxInFlight allows, in a single write.
func (l *link) write(conn *connection) error {
	var refused []*call
	var errs []error
	var until time.Time
	out := l.buf[:0]
	l.mu.Lock()
	if conn.abandoned {
		l.mu.Unlock()
		conn.reset() // before run closes it in the ordinary way
		return net.ErrClosed
	}
	for len(l.queued) > 0 && len(l.inFlight) < l.c.cfg.MaxInFlight && len(out) < 1<<20 {
		k := l.queued[0]
		l.queued[0] = nil
		l.queued = l.queued[1:]
		version, err := conn.version(k.req, k.versions)
		if err != nil {
			refused, errs = append(refused, k), append(errs, err)
			continue
		}
		k.req.SetVersion(version)
		k.id, k.conn = l.nextID, conn
		l.nextID = (l.nextID + 1) & 0x7fffffff
		out = l.c.appendRequest(out, k.req, k.id)
		l.inFlight = append(l.inFlight, k)
		until = later(until, k.deadline)
	}
	if len(l.queued) > 0 && len(l.inFlight) < l.c.cfg.MaxInFlight {
		l.wake()
	}
	l.mu.Unlock()
	for i, k := range refused {
		k.done(nil, errs[i])
	}
	if len(out) == 0 {
		return nil
	}
	// If the peer doesn't read, this write blocks, and run can't enforce the deadlines of other
	// calls.
	if err := conn.nc.SetWriteDeadline(until); err != nil {
		return err
	}
	_, err := conn.nc.Write(out)
	l.buf = out
	if cap(out) > max(keptBuffer, l.c.cfg.KeptRequestBytes) {
		l.buf = nil
	}
	return err
}

// keptBuffer is the maximum size of an encoding buffer kept for the next request.
const keptBuffer = 64 << 10

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// dial opens a connection. It runs in a separate goroutine.
func (l *link) dial(result chan<- dialed) {
	defer l.c.tasks.Done()
	ctx, cancel := context.WithTimeout(l.c.ctx, l.c.cfg.ConnectTimeout)
	defer cancel()
	conn, err := connect(ctx, l)
	if err == nil {
		l.c.tasks.Add(1)
		go conn.read()
	}
	result <- dialed{conn, err}
}

// answered removes and returns the oldest call in flight. It returns an error if the id is that of
// another call.
func (l *link) answered(id int32) (*call, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.inFlight) == 0 {
		return nil, fmt.Errorf("received a response with correlation id %d, but no request is waiting", id)
	}
	k := l.inFlight[0]
	if k.id != id {
		return nil, fmt.Errorf("received a response with correlation id %d instead of %d", id, k.id)
	}
	l.inFlight[0] = nil
	l.inFlight = l.inFlight[1:]
	if len(l.queued) > 0 || len(l.inFlight) == 0 {
		l.wake()
	}
	return k, nil
}
