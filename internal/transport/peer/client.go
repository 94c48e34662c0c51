package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Endpoint is the address of a node's listener. Equal endpoints share a connection.
type Endpoint struct {
	Host string
	Port uint16
}

// ParseEndpoint parses host:port. As in Kafka, an IPv6 address needs no brackets.
func ParseEndpoint(address string) (Endpoint, error) {
	i := strings.LastIndexByte(address, ':')
	port, err := strconv.ParseUint(address[i+1:], 10, 16)
	if err != nil || i < 1 {
		return Endpoint{}, fmt.Errorf("the address %q doesn't have the form host:port", address)
	}
	return Endpoint{Host: strings.Trim(address[:i], "[]"), Port: uint16(port)}, nil
}

func (e Endpoint) String() string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

// Config configures a Client. Zero values select Kafka's defaults for connections between nodes.
type Config struct {
	ClientID        string
	SoftwareName    string        // sent with ApiVersions; "" = "highwater"
	SoftwareVersion string        // "" = "0"
	Timeout         time.Duration // for Request calls without a deadline; 0 = 30 s (request.timeout.ms)
	// ConnectTimeout limits the time for connecting, including TLS and SASL. 0 = 10 s
	// (socket.connection.setup.timeout.ms).
	ConnectTimeout   time.Duration
	Backoff          time.Duration // before the second attempt to connect; 0 = 50 ms (reconnect.backoff.ms)
	MaxBackoff       time.Duration // 0 = 1 s (reconnect.backoff.max.ms)
	MaxInFlight      int           // outstanding requests per connection; 0 = 100
	MaxQueued        int           // pending calls per endpoint, whether sent or not; 0 = 1000
	MaxResponseBytes int32         // 0 = 100 MB
	IdleTime         time.Duration // time after which an unused connection is closed; 0 = 9 min, less than Kafka's connections.max.idle.ms

	// Cap can lower the highest version of an API, for requests whose version depends on
	// metadata.version. It may be nil.
	Cap func(key int16, highest int16) int16

	Security Security

	// Buffer returns the memory for a response of a size, or nil for new memory. It may be nil.
	Buffer func(size int) []byte
	// KeptRequestBytes is the size up to which a request's memory is used for the next; 0 = 64 KB.
	KeptRequestBytes int

	// Dial replaces the network in tests, or counts the connections.
	Dial Dial
}

// Dial makes a connection, like net.Dialer's DialContext.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// Errors returned by Send and Request, in addition to network and decoding errors.
var (
	ErrClosed       = errors.New("the client is closed")
	ErrTimeout      = errors.New("timed out waiting for a response")
	ErrDisconnected = errors.New("disconnected before the response arrived")
	ErrQueueFull    = errors.New("too many pending calls to this node")
)

// Refused reports whether an error from Send, Request or Connect means that no process is listening
// on the address. The node's process has exited, or hasn't started yet.
func Refused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// HungUp reports whether an error means that the other side has closed the connection.
func HungUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// Client sends requests to other nodes.
type Client struct {
	Traffic Traffic

	cfg Config
	log *slog.Logger

	ctx   context.Context
	stop  context.CancelFunc
	tasks sync.WaitGroup

	warned atomic.Int64 // the minute of the last warning about a failed authentication

	mu     sync.Mutex // guards the fields below
	links  map[Endpoint]*link
	closed bool
}

// Traffic counts the messages of a Client, except those of a Conn. The bytes include the lengths
// and the headers.
type Traffic struct{ Requests, Responses, BytesOut, BytesIn atomic.Int64 }

// New returns a Client. It doesn't open any connections yet.
func New(cfg Config, log *slog.Logger) *Client {
	cfg.SoftwareName = cmp.Or(cfg.SoftwareName, "highwater")
	cfg.SoftwareVersion = cmp.Or(cfg.SoftwareVersion, "0")
	cfg.Timeout = cmp.Or(cfg.Timeout, 30*time.Second)
	cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, 10*time.Second)
	cfg.Backoff = cmp.Or(cfg.Backoff, 50*time.Millisecond)
	cfg.MaxBackoff = max(cmp.Or(cfg.MaxBackoff, time.Second), cfg.Backoff)
	cfg.MaxInFlight = cmp.Or(cfg.MaxInFlight, 100)
	cfg.MaxQueued = cmp.Or(cfg.MaxQueued, 1000)
	cfg.MaxResponseBytes = cmp.Or(cfg.MaxResponseBytes, 100<<20)
	cfg.IdleTime = cmp.Or(cfg.IdleTime, 9*time.Minute)
	if cfg.Dial == nil {
		cfg.Dial = DefaultDial()
	}
	c := &Client{cfg: cfg, log: log, links: map[Endpoint]*link{}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// Range restricts the version of a request. The zero value allows any version.
type Range struct{ Min, Max int16 }

// Send sends a request and calls done exactly once, with the response or an error. done runs on
// another goroutine, or on the caller's if the request fails immediately. Until then, the client
// owns the request. It sets the request's version.
func (c *Client) Send(to Endpoint, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error)) {
	c.SendVersion(to, req, Range{}, timeout, done)
}

// SendVersion is like Send, but restricts the version. If the peer supports none of the versions,
// the error is UNSUPPORTED_VERSION.
func (c *Client) SendVersion(to Endpoint, req kmsg.Request, versions Range, timeout time.Duration, done func(kmsg.Response, error)) {
	c.SendToRole(to, Role{}, req, versions, timeout, done)
}

// SendToRole is like SendVersion, but can fail early with ErrReplaced. See replaced.go.
func (c *Client) SendToRole(to Endpoint, role Role, req kmsg.Request, versions Range, timeout time.Duration, done func(kmsg.Response, error)) {
	if versions == (Range{}) {
		versions.Max = req.MaxVersion()
	}
	k := &call{req: req, role: role, versions: versions, deadline: time.Now().Add(timeout), done: done}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		done(nil, ErrClosed)
		return
	}
	l := c.links[to]
	if l == nil {
		l = newLink(c, to)
		c.links[to] = l
		c.tasks.Add(1)
		go l.run()
	}
	// Enqueue while holding c.mu. Otherwise an idle link could end at the same time and lose this
	// call.
	err := l.enqueue(k)
	c.mu.Unlock()
	if err != nil {
		done(nil, err)
	}
}

// Request sends a request and waits for the response until ctx is done or Config.Timeout has
// passed.
func (c *Client) Request(ctx context.Context, to Endpoint, req kmsg.Request) (kmsg.Response, error) {
	return c.RequestVersion(ctx, to, req, Range{})
}

// RequestVersion is like Request, but restricts the version.
func (c *Client) RequestVersion(ctx context.Context, to Endpoint, req kmsg.Request, versions Range) (kmsg.Response, error) {
	timeout := c.cfg.Timeout
	if d, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(d))
	}
	type result struct {
		resp kmsg.Response
		err  error
	}
	answered := make(chan result, 1)
	c.SendVersion(to, req, versions, timeout, func(r kmsg.Response, err error) { answered <- result{r, err} })
	select {
	case r := <-answered:
		return r.resp, r.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// CloseOthers closes the connections to all endpoints except one. Pending calls to the others fail
// immediately with ErrDisconnected instead of waiting for an unresponsive node until they time out.
func (c *Client) CloseOthers(except Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for to, l := range c.links {
		if to != except {
			l.leave()
		}
	}
}

// HangUp fails the pending calls to an endpoint with ErrDisconnected. Later calls use a new
// connection.
func (c *Client) HangUp(to Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.links[to]; l != nil {
		delete(c.links, to)
		l.leave()
	}
}

// Close fails all pending calls with ErrClosed, closes the connections, and waits for the
// goroutines to exit.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.stop()
	c.tasks.Wait()
}

// forget removes an idle link, or returns false if a call has arrived since it became idle.
func (c *Client) forget(l *link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !l.idle() {
		return false
	}
	if c.links[l.to] == l {
		delete(c.links, l.to)
	}
	return true
}
