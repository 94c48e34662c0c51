package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// conn is a single connection. All fields except the atomic ones belong to its goroutine. The
// goroutine runs serve, which repeats these steps:
//
//	handleFrames  call the handler of every complete request in the window;
//	              collect responses in out
//	respondReady  build the responses of complete Pendings at the head of the queue
//	flush         send all collected responses in one write
//	fill          wait for more bytes, or until woken
//
// No other goroutine writes to the connection. Completing a Pending wakes this goroutine by setting
// the read deadline to a time in the past (wake). This is as cheap as a channel, and responses need
// no locks and no second writer. A connection must not read while too many requests are in flight,
// or while it is throttled, out of budget or draining. In these cases, it waits on a channel
// instead (park).
type conn struct {
	l      *listener
	s      *Server
	info   rpc.Conn
	tcp    *net.TCPConn
	nc     net.Conn      // tcp, or the result of Wrap
	raw    *rawSocket    // nil if the connection is wrapped or the platform has no rawSocket
	cork   *cork         // nil unless the connection is wrapped
	login  *sasl.Session // nil without SASL, and after a login that never expires
	budget *budget       // limits the memory for large frames
	claim  *claim        // nil unless the connection waits for the budget
	silent bool          // the listener has TLS or SASL, and the client has sent nothing yet
	remote netip.Addr

	// win contains the received bytes. win.b[r:w] hasn't been handled yet. win is nil while there
	// are no bytes.
	win  *buffer
	r, w int
	// lastSize is the size of the last frame above 16 KB, or 0 if there was none recently. It is
	// used to predict the size of the next one.
	lastSize    int
	quiet       int  // number of small frames since then
	budgeted    int  // number of bytes of win that count towards the server's budget
	inHandler   int  // the part of budgeted that Progress.Large counts
	partial     bool // budgeted is only a part of what the first frame needs
	fromReserve bool // budgeted was taken from the budget's reserve
	maxFrame    int32
	// now is the time of the last wake-up. It is the receive time of all requests from a single
	// read.
	now      time.Time
	lastSent time.Time // now at the last write

	out   *buffer // collected responses: out.b[:n]
	n     int
	large int // expected size of large responses so that the next one fits in out

	// The queue of outstanding requests, oldest first. The head is a Pending.
	head, tail *slot
	queued     int
	held       int   // bytes of the queue's completed responses, and what its requests need
	spare      *slot // kept for the next request
	stopped    bool  // handleFrames stopped before the last complete request because the connection was blocked
	// holding is the newest request, if its Pending has Resume. It blocks later requests.
	holding *slot
	// closing is set after the last request to be handled. The connection is closed with this error
	// when the queue is empty.
	closing    error
	mutedUntil time.Time

	clientID    string // of the last request; reused to avoid an allocation per request
	hasClientID bool
	knownAsOld  bool // the table of clients has a notice for this client id
	client      clientCounter

	progress *RequestCounter // counts the request that is being handled, or is nil

	bytesIn  int64
	bytesOut int64

	timing   timing
	timed    int64         // answered requests with this timing that aren't counted yet
	sending  time.Duration // spent writing their responses
	software Software      // under which the listener counts this connection

	traces traces
	turns  turns
	holder holder

	shares     shares // of its newest request
	conversion conversionShare
	credential credential

	wakeFunc func() // c.wake, for Pendings
	waking   chan struct{}

	state    atomic.Int32 // running, reading or parked
	woken    atomic.Bool
	draining atomic.Bool
	opened   atomic.Bool           // the handshake is complete
	dead     atomic.Pointer[error] // why the connection must be closed immediately
	active   atomic.Int64          // stamp of the last progress
	served   atomic.Bool           // a request was handled, after the login if there is one
	idle     wheelNode
	mute     wheelNode
	lending  wheelNode // see lendAnswer
	loginEnd wheelNode
}

// slot is a request with the server's own state for it.
type slot struct {
	req     rpc.Request
	api     *rpc.API
	pending *rpc.Pending // nil if req.Response is the response
	last    error        // if set, the connection is closed after this response
	node    wheelNode    // for the Pending's deadline
	buf     []byte       // memory for a response that must wait; reused
	next    *slot
	needs   int            // its request's part of conn.held
	notes   activity.Notes // reused
	trace   *trace         // reused; only valid if req.Trace is set
	// queuedAfter is the time from the request's arrival until it was queued, or 0.
	queuedAfter time.Duration
	awaitedTurn time.Duration // before req.Received
	waiting     bool          // counted in req.Meter.Waiting
	expired     bool          // its last wait ended at the deadline
}

func (s *slot) due(time.Time) time.Time {
	s.pending.Expire()
	return time.Time{}
}

var slotPool = sync.Pool{New: func() any { return new(slot) }}

const (
	running int32 = iota // checks woken before waiting
	reading              // waiting for bytes
	parked               // waiting for waking
)

const (
	window  = 16 << 10 // window size, unless a larger frame is expected
	inPlace = 256 << 10
	// ahead is the number of bytes to read beyond the end of a large frame, in order to include the
	// size of the next frame.
	ahead = 4 << 10
	// Collected responses of at least this size are written even if there are more requests.
	gather        = 64 << 10
	keepResponse  = 4 << 10 // maximum memory that a slot keeps for a waiting response
	holdResponses = 1 << 20 // if conn.held is more, stop reading
	// Below this size, copying is cheaper than sendfile, because most responses contain other bytes
	// after the range.
	copyRange = 32 << 10
	chunk     = 256 << 10 // maximum number of bytes of a file range to copy at once
	wrapped   = 4 << 10   // window of a wrapped connection, which is kept while the connection is idle
)

var (
	errStopped   = errors.New("the server is stopping")
	errIdle      = errors.New("idle for too long")
	errMakeRoom  = errors.New("closed to make room for a connection that may come from a node")
	errAskedFor  = errors.New("the request requires closing the connection")
	errReset     = errors.New("the request requires resetting the connection")
	errVersion   = errors.New("refused for its version")
	errShortFile = errors.New("file is shorter than the range to send")
)

// refusal is an error caused by the peer's data. It is logged as a warning, unlike a connection
// that the peer simply closed.
type refusal struct{ err error }

func (r *refusal) Error() string { return r.err.Error() }

func (r *refusal) Unwrap() error { return r.err }

func newConn(l *listener, tcp *net.TCPConn, local, remote netip.AddrPort) *conn {
	id := l.s.nextID.Add(1) - 1
	c := &conn{
		l: l, s: l.s, tcp: tcp, nc: tcp, remote: remote.Addr(), maxFrame: l.s.cfg.MaxRequestBytes, budget: l.budget,
		info: rpc.Conn{
			ID: fmt.Sprintf("%s-%s-0-%d", local, remote, id), Listener: l.Name, Controller: l.Controller,
			Local: local, Remote: remote, Protocol: l.Protocol, Principal: rpc.Anonymous,
		},
		waking: make(chan struct{}, 1),
	}
	c.wakeFunc, c.info.Converter = c.wake, (*converter)(c)
	c.info.Budgets, c.info.MaxMemory = (*reserver)(c), l.s.cfg.MaxMemory
	c.info.Refusals, c.info.Reporter = l.s.refusals, (*reporter)(c)
	c.info.LogCause = func(key int16, cause error) { c.s.causes.say(c.s.log, remote, key, cause) }
	c.active.Store(stamp(time.Now()))
	return c
}

// serve is the goroutine of a connection.
func (c *conn) serve() {
	defer c.s.remove(c)
	err := c.run()
	if dead := c.dead.Load(); dead != nil {
		err = *dead // the read or write error is only a consequence
	}
	c.end(err)
}

func (c *conn) run() (err error) {
	defer func() {
		// A panic here is our bug and not the peer's fault. A single bad request must not stop the
		// whole node, but a broken invariant without an owner must.
		if p := recover(); p != nil {
			if b, ok := p.(*invariant.Broken); ok {
				panic(b)
			}
			c.s.log.Error("request caused a panic; closing its connection", "connection", c.info.ID, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	if c.s.cfg.IdleTime > 0 {
		c.s.wheel.add(&c.idle, time.Now().Add(c.s.cfg.IdleTime), (*idleWatch)(c))
	}
	if err := c.open(); err != nil {
		return err
	}
	c.opened.Store(true)
	defer c.endTurn()
	for {
		if c.credential.changed.Load() {
			c.followCredential()
		}
		c.resume()
		err := c.handleFrames()
		if err == nil {
			err = c.respondReady()
		}
		ferr := c.flush()
		if err == nil {
			err = ferr
		}
		c.count()
		c.endTurn()
		if err != nil {
			return err
		}
		if c.head == nil {
			if c.closing != nil {
				return c.closing
			}
			if c.draining.Load() {
				return errStopped
			}
		}
		if c.blocked() {
			c.awaitUnblocking()
		} else if c.stopped {
			continue // requests that could not be handled earlier are waiting
		} else if err := c.fill(); err != nil {
			return err
		}
		if dead := c.dead.Load(); dead != nil {
			return *dead
		}
	}
}

// open performs the handshake and prepares the socket.
func (c *conn) open() error {
	c.silent = c.l.Wrap != nil || c.l.SASL != nil
	if c.l.Wrap != nil {
		if err := c.handshake(); err != nil {
			return err
		}
	}
	if canRaw && !c.s.cfg.portable {
		rc, err := c.tcp.SyscallConn()
		if err != nil {
			return err
		}
		if c.cork != nil {
			c.cork.raw = newRawSocket(rc, nil, nil, c.cork.moved, c.endTurn)
		} else {
			c.raw = newRawSocket(rc, c.readInto, c.nothingToRead, c.sent, c.endTurn)
		}
	}
	if c.l.SASL != nil {
		c.requireLogin()
	}
	return nil
}

// end closes the connection and abandons its Pendings.
func (c *conn) end(err error) {
	c.endProgress() // a handler may have panicked
	var refused *refusal
	attrs := []any{"listener", c.l.Name, "connection", c.info.ID, "client", c.clientID, "reason", err}
	switch {
	case errors.Is(err, errVersion):
		c.l.metrics.Refused.Add(1)
		c.s.log.Debug("connection closed", attrs...)
	case errors.As(err, &refused):
		c.l.metrics.Refused.Add(1)
		c.s.loud.say(slog.LevelWarn, "closing connection, because its request cannot be served", attrs...)
	case errors.Is(err, errStalled):
		c.s.loud.say(slog.LevelWarn, "closing connection, because it stalls while others wait for memory", attrs...)
	case errors.Is(err, errShortFile):
		c.s.log.Error("closing connection in the middle of a response", attrs...)
	case errors.Is(err, errIdle):
		c.l.metrics.ExpiredIdle.Add(1)
		c.s.log.Debug("connection closed", attrs...)
	default:
		c.s.log.Debug("connection closed", attrs...)
	}
	if errors.Is(err, errStopped) {
		c.resetIfIdle()
	} else if errors.Is(err, errReset) {
		c.nc, _ = c.tcp, c.tcp.SetLinger(0) // the last record of TLS would look like an orderly close
	}
	if c.dead.Load() != nil {
		c.nc = c.tcp // TLS would wait to send its last record
	}
	_ = c.nc.Close() // the error no longer matters
	c.s.wheel.remove(&c.loginEnd)
	c.s.wheel.remove(&c.idle)
	c.s.wheel.remove(&c.mute)
	c.s.wheel.remove(&c.lending)
	for s := c.head; s != nil; {
		next := s.next
		c.countForClient(s)
		c.traceAbandoned(s)
		c.setWaiting(s, false)
		if s.pending != nil {
			c.s.wheel.remove(&s.node)
			if s.pending.Abandon != nil {
				s.pending.Abandon()
			}
		}
		release(s.req.Response.Parts)
		s = next
	}
	c.head, c.tail = nil, nil
	if c.client.Connection != nil {
		c.client.Close(time.Now())
	}
	if c.info.OnClose != nil {
		c.info.OnClose()
	}
	if c.s.cfg.Closed != nil {
		c.s.cfg.Closed(&c.info)
	}
	c.budget.forget(c)
	c.releaseConversion()
	c.releaseShares()
	c.dropWindow()
	if c.out != nil {
		c.out.put()
		c.out = nil
	}
	c.count()
	c.l.quota.leave(c.l, c.remote)
	c.l.metrics.moveSoftware(c.software, Software{})
	c.l.metrics.Ended.Add(1)
	c.l.metrics.Closed.Add(time.Now(), 1)
	c.l.metrics.Connections.Add(-1)
}

// resetAfter is how long a client gets to read its last response before a reset. The value is a
// guess.
const resetAfter = 50 * time.Millisecond

// resetIfIdle makes Close send a TCP reset, unless that could destroy a response.
//
// Some clients, such as franz-go, don't watch idle connections. After an orderly close their next
// write succeeds, the response never comes, and they back off. After a reset the write fails, and
// they reconnect at once.
func (c *conn) resetIfIdle() {
	if c.idleFor(resetAfter) && allDelivered(c.tcp) {
		_ = c.tcp.SetLinger(0) // an orderly close is correct too
	}
}

// idleFor reports whether the last request and the last response are both at least d old.
func (c *conn) idleFor(d time.Duration) bool {
	return time.Since(c.lastSent) >= d && time.Since(c.lastActive()) >= d
}

// epoch is the origin of stamps.
var epoch = time.Now()

// stamp returns a time in one word. It uses the monotonic clock, because a step of the wall clock
// must not make every connection idle.
func stamp(t time.Time) int64 { return int64(t.Sub(epoch)) }

func (c *conn) lastActive() time.Time { return epoch.Add(time.Duration(c.active.Load())) }

// wake makes the connection's goroutine check everything again. It doesn't block and may be called
// from any goroutine.
func (c *conn) wake() {
	c.woken.Store(true)
	switch c.state.Load() {
	case reading:
		if c.state.CompareAndSwap(reading, running) {
			_ = c.tcp.SetReadDeadline(longAgo) // only fails if the connection is closed
		}
	case parked:
		if c.state.CompareAndSwap(parked, running) {
			c.waking <- struct{}{} // never blocks, because the channel is empty while parked
		}
	}
}

var longAgo = time.Unix(1, 0)

// kill closes the connection immediately, even if it is waiting for something.
func (c *conn) kill(why error) {
	c.dead.CompareAndSwap(nil, &why)
	_ = c.tcp.SetDeadline(longAgo) // only fails if the connection is closed
	c.wake()
}

// drain lets the connection finish the requests it has already handled and then closes it.
func (c *conn) drain() {
	c.draining.Store(true)
	if !c.opened.Load() { // during the handshake there are no requests yet
		c.kill(errStopped)
		return
	}
	c.wake()
}

// idleWatch closes a connection that has made no progress for IdleTime.
type idleWatch conn

func (i *idleWatch) due(now time.Time) time.Time {
	c := (*conn)(i)
	if left := c.s.cfg.IdleTime - max(now.Sub(c.lastActive()), 0); left > 0 {
		return now.Add(left)
	}
	c.kill(errIdle)
	return time.Time{}
}

// alarm wakes a parked connection, such as a throttled one when it is unmuted.
type alarm conn

func (a *alarm) due(time.Time) time.Time {
	(*conn)(a).wake()
	return time.Time{}
}

// blocked reports whether no further request may currently be handled.
func (c *conn) blocked() bool {
	return c.closing != nil || c.holding != nil || c.queued >= c.s.cfg.MaxInFlight || c.held >= holdResponses ||
		!c.mutedUntil.IsZero() || c.draining.Load() || c.shares.any()
}

// awaitUnblocking parks a blocked connection with as little memory as possible.
func (c *conn) awaitUnblocking() {
	c.budget.forget(c) // it could not use its turn
	c.narrow()
	if c.blockedByClient() {
		if c.shares.any() {
			c.holder.poll.Store(c.longPoll())
		}
		c.awaitClient()
	} else {
		c.lendAnswer()
	}
	c.park()
	c.holder.end()
}

// park waits until wake is called.
func (c *conn) park() {
	if !c.mutedUntil.IsZero() {
		c.s.wheel.add(&c.mute, c.mutedUntil, (*alarm)(c))
	}
	c.state.Store(parked)
	if c.woken.Load() && c.state.CompareAndSwap(parked, running) {
		c.woken.Store(false)
	} else {
		<-c.waking
		c.woken.Store(false)
	}
	c.tick(time.Now())
}

// tick sets the current time after a wake-up, and unmutes the connection if its mute has expired.
func (c *conn) tick(now time.Time) {
	c.now = now
	if !c.mutedUntil.IsZero() && !now.Before(c.mutedUntil) {
		c.mutedUntil = time.Time{}
	}
}

// fill waits until more bytes arrive or wake is called.
func (c *conn) fill() error {
	if !c.reserve() {
		c.park()
		return nil
	}
	c.state.Store(reading)
	if c.woken.Load() && c.state.CompareAndSwap(reading, running) {
		c.woken.Store(false)
		c.tick(time.Now())
		return nil
	}
	var n int
	var err error
	if c.r < c.w { // an empty window holds no share during the wait
		c.awaitClient()
	}
	if c.raw != nil {
		n, err = c.raw.Read()
	} else {
		n, err = c.nc.Read(c.readInto())
	}
	c.holder.end()
	ended := n == 0 && err == nil && c.raw != nil // check it before err may be cleared below
	interrupted := c.state.Swap(running) != reading
	now := time.Now()
	c.tick(now)
	if interrupted || (err != nil && errors.Is(err, os.ErrDeadlineExceeded)) {
		// wake may set the deadline just after this line. The next read then fails immediately, and
		// fill gets here again.
		if derr := c.tcp.SetReadDeadline(time.Time{}); derr != nil {
			return derr
		}
		c.woken.Store(false)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = nil
		}
	}
	if n > 0 {
		c.received(n, now)
		return nil
	}
	if ended {
		return io.EOF
	}
	return err
}

// received counts n received bytes. It only updates active when a request is complete or another 16
// KB have arrived, to prevent a peer from keeping a connection open by sending single bytes.
func (c *conn) received(n int, now time.Time) {
	c.heard()
	c.traces.readAt, c.turns.waited = now, 0
	before := c.w - c.r
	c.w += n
	c.bytesIn += int64(n)
	c.countMoved(n)
	if before>>14 != (c.w-c.r)>>14 || c.complete() {
		c.active.Store(stamp(now))
	}
}

// complete reports whether the window starts with a complete request.
func (c *conn) complete() bool {
	return c.w-c.r >= 4 && c.w-c.r-4 >= int(int32(binary.BigEndian.Uint32(c.win.b[c.r:])))
}

// handleFrames calls the handlers for all complete requests in the window, stopping early if the
// connection is blocked.
func (c *conn) handleFrames() error {
	for c.stopped = false; c.w-c.r >= 4; {
		if c.blocked() {
			c.stopped = true
			return nil
		}
		size := int32(binary.BigEndian.Uint32(c.win.b[c.r:]))
		if err := checkSize(size, c.maxFrame); err != nil {
			if c.stranger() {
				return c.finish(c.reject(err))
			}
			return c.finish(&refusal{err})
		}
		end := c.r + 4 + int(size)
		if end > c.w {
			break
		}
		frame := c.win.b[c.r+4 : end : end]
		c.r = end
		if 4+int(size) > window {
			c.lastSize, c.quiet = 4+int(size), 0
		} else if c.lastSize > 0 {
			c.quiet++
			if c.quiet > quietFrames {
				c.lastSize = 0
			}
		}
		if err := c.handle(frame); err != nil {
			return c.finish(err)
		}
		if c.n >= gather {
			if err := c.flush(); err != nil {
				return err
			}
		}
	}
	if c.win != nil && c.r == c.w {
		if len(c.win.b) > inPlace || (c.raw == nil && len(c.win.b) > wrapped) {
			c.dropWindow()
		}
		c.r, c.w = 0, 0
	}
	return nil
}

// quietFrames is the number of small frames after which no large frame is expected anymore.
const quietFrames = 64

// finish stops the handling of requests. The connection is closed with err after all earlier
// requests have been answered.
func (c *conn) finish(err error) error {
	if c.head == nil {
		return err
	}
	c.closing = err
	return nil
}

// handle calls the handler for one request.
func (c *conn) handle(frame []byte) error {
	if c.login != nil && (c.login.ExpectsRawToken() || c.login.SkipHandshake(frame)) {
		return c.bareToken(frame)
	}
	var h header
	if err := h.parseFixed(frame); err != nil {
		return &refusal{err}
	}
	api, err := route(c.l.Table, &h)
	if err != nil {
		return c.refuseUnserved(&h, frame, err)
	}
	if err := h.parseRest(frame, api.FlexibleRequest(h.version)); err != nil {
		return &refusal{err}
	}
	if !c.served.Load() && !c.stranger() {
		c.served.Store(true)
	}
	c.beginProgress(h.key)
	if c.hasClientID != (h.clientID != nil) || c.clientID != string(h.clientID) {
		c.clientID, c.hasClientID = string(h.clientID), h.clientID != nil
		c.knownAsOld = false
	}
	c.takeTurn(c.turns.classOfRequest(api, c.clientID))

	s := c.spare
	if s == nil {
		s = slotPool.Get().(*slot)
	}
	c.spare = nil
	s.api, s.pending, s.last, s.next = api, nil, nil, nil
	s.req = rpc.Request{
		Key: h.key, Version: h.version, CorrelationID: h.correlationID, ClientID: c.clientID, HasClientID: c.hasClientID,
		Body: h.body, Size: len(frame), Held: c.budgeted, Received: c.now, Now: c.now, Conn: &c.info,
		Response: rpc.Response{Parts: s.req.Response.Parts[:0]},
	}
	s.req.Meter, s.queuedAfter = c.s.cfg.Requests.API(h.key, api.Name), 0
	s.expired, s.awaitedTurn = false, c.turns.waited
	direct := c.head == nil
	if direct {
		if err := c.makeRoom(s); err != nil {
			return err
		}
	} else {
		s.req.Response.Buf = s.buf[:0]
	}
	c.beginNotes(s)
	c.beginTrace(s)
	c.countHeldMemory()
	if c.login == nil {
		s.pending = api.Handle(&s.req)
	} else {
		s.pending = c.guard(api, &s.req)
	}
	c.endProgress()
	s.req.Body = nil
	if h.key == apiVersionsKey {
		c.software = c.l.metrics.moveSoftware(c.software, Software{c.info.Software, c.info.SoftwareVersion})
	}
	c.throttle(s)
	if s.pending != nil {
		s.req.Response = rpc.Response{Parts: s.req.Response.Parts[:0]}
		if done, expired := s.pending.Done(); done && direct && s.pending.Resume == nil && s.pending.ConversionBytes == 0 {
			// The response is ready, so it can bypass the queue.
			p := s.pending
			s.pending = nil
			if err := c.makeRoom(s); err != nil {
				return err
			}
			s.req.Continue()
			p.Finish(&s.req, expired)
		}
	}
	if s.pending == nil && direct {
		err := c.put(s)
		c.keep(s)
		return err
	}
	return c.enqueue(s)
}

// enqueue adds a request to the queue of outstanding requests.
func (c *conn) enqueue(s *slot) error {
	if resp := &s.req.Response; s.pending == nil && resp.None && !resp.Close && resp.Fail == nil && resp.Throttle == 0 {
		c.answered(s)
		c.traceResponse(s)
		c.keep(s)
		return nil
	}
	if c.tail == nil {
		c.head = s
	} else {
		c.tail.next = s
	}
	c.tail = s
	c.queued++
	s.needs = 0
	if !c.info.Node {
		s.needs = s.req.Needs[rpc.Decoded]
	}
	c.held += s.needs
	s.beginWait()
	c.await(s)
	return nil
}

// await prepares a queued request for its response or for the end of its Pending.
func (c *conn) await(s *slot) {
	c.traceWait(s)
	c.setWaiting(s, s.pending != nil)
	if s.pending == nil {
		resp := &s.req.Response
		if resp.Fail != nil {
			s.last = &refusal{resp.Fail}
		} else if resp.Close {
			s.last = errAskedFor
		}
		c.held += len(resp.Buf)
		c.closing = s.last
		return
	}
	if s.pending.Resume != nil {
		c.holding = s
	}
	s.pending.OnDone(&c.wakeFunc)
	if !s.pending.Deadline.IsZero() {
		c.s.wheel.add(&s.node, s.pending.Deadline, s)
	}
}

// resume continues the request that blocks later ones, if possible.
func (c *conn) resume() {
	for c.holding != nil {
		s := c.holding
		done, expired := s.pending.Done()
		if !done {
			return
		}
		c.s.wheel.remove(&s.node)
		c.holding = nil
		c.takeTurn(classOfRest(s.api))
		c.tick(time.Now()) // this loop can go on for long
		s.req.Now = c.now
		s.req.Response = rpc.Response{Buf: s.buf[:0], Parts: s.req.Response.Parts[:0]}
		c.enter(s, local)
		s.req.Continue()
		s.pending = s.pending.Resume(&s.req, expired)
		s.expired = expired && s.req.Key != produceKey // there, it only ends a backoff
		c.throttle(s)
		if s.pending != nil {
			s.req.Response = rpc.Response{Parts: s.req.Response.Parts[:0]}
		}
		c.await(s)
	}
}

// respondReady sends responses from the head of the queue until it reaches one that isn't ready.
func (c *conn) respondReady() error {
	for s := c.head; s != nil; s = c.head {
		if s.pending != nil {
			done, expired := s.pending.Done()
			if !done || s == c.holding {
				return nil
			}
			c.s.wheel.remove(&s.node)
			p := s.pending
			if p.ConversionBytes > 0 {
				if err := c.reserveConversion(int(p.ConversionBytes)); err != nil {
					return err
				}
			}
			c.takeTurn(classOfRest(s.api))
			if err := c.makeRoom(s); err != nil {
				return err
			}
			s.pending, s.expired = nil, expired
			c.setWaiting(s, false)
			s.req.Now = c.now
			c.enter(s, local)
			s.req.Continue()
			p.Finish(&s.req, expired)
		} else {
			c.held -= len(s.req.Response.Buf)
		}
		c.head = s.next
		if c.head == nil {
			c.tail = nil
		}
		c.queued--
		c.held -= s.needs
		s.next = nil
		var err error
		if c.conversion.granted > 0 {
			err = c.putConverted(s)
		} else {
			err = c.put(s)
		}
		if err == nil {
			err = s.last
		}
		c.keep(s)
		if err != nil {
			return err
		}
		if c.n >= gather {
			if err := c.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// keep saves a slot for the next request, or returns it to the pool.
func (c *conn) keep(s *slot) {
	parts := s.req.Response.Parts
	clear(parts[:cap(parts)])
	s.req.Response = rpc.Response{Parts: parts[:0]}
	s.pending, s.last = nil, nil
	if cap(s.buf) > keepResponse {
		s.buf = nil
	}
	if c.spare == nil && c.head == nil {
		c.spare = s
		return
	}
	s.req.Conn, s.api = nil, nil
	slotPool.Put(s)
}

// count updates the metrics. It only runs once per wake-up, because all CPUs share the counters.
func (c *conn) count() {
	c.countTimes()
	if c.bytesIn > 0 {
		c.l.metrics.BytesIn.Add(c.bytesIn)
		c.bytesIn = 0
	}
	if c.bytesOut > 0 {
		c.l.metrics.BytesOut.Add(c.bytesOut)
		c.bytesOut = 0
	}
}
