package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
)

// ErrInterrupted indicates that Interrupt ended a Receive before the first byte of a response
// arrived. The connection is still usable.
var ErrInterrupted = errors.New("interrupted")

// Conn is a connection for use by a single goroutine, which sends requests and then receives their
// responses. It needs no queues, no other goroutines, and no allocation per response. It is used by
// followers for fetching. Other goroutines may only call Interrupt and Close.
type Conn struct {
	c       *connection
	out, in []byte
	small   int   // number of consecutive responses that were much smaller than in
	sent    int32 // correlation id of the next request; got is that of the next response
	got     int32

	mu          sync.Mutex // guards the fields below
	interrupted bool
	receiving   bool // a response is arriving, so Interrupt must wait for the next Receive
}

// After more than smallResponses consecutive small responses, a Conn frees a buffer larger than
// keptResponse. An idle follower receives two responses per second.
const (
	keptResponse   = 256 << 10
	smallResponses = 20
)

// Connect opens a connection for the caller's exclusive use. ctx limits the time for connecting,
// including TLS and SASL.
func (c *Client) Connect(ctx context.Context, to Endpoint) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.ConnectTimeout)
	defer cancel()
	conn, err := connect(ctx, newLink(c, to))
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", to, err)
	}
	return &Conn{c: conn}, nil
}

// Version returns the highest version of an API that the node supports, up to highest.
func (c *Conn) Version(key, highest int16) (int16, error) {
	req := kmsg.RequestForKey(key)
	return c.c.version(req, Range{Max: min(highest, req.MaxVersion())})
}

// Send sends a request. The function body appends the request's body.
func (c *Conn) Send(key, version int16, timeout time.Duration, body func([]byte) []byte) error {
	if c.sent == c.got && c.c.expiring() {
		if err := c.renew(timeout); err != nil {
			return err
		}
	}
	clientID := c.c.l.c.cfg.ClientID
	b := append(c.out[:0], 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = binary.BigEndian.AppendUint32(b, uint32(c.sent))
	b = binary.BigEndian.AppendUint16(b, uint16(len(clientID)))
	b = append(b, clientID...)
	if flexible(key, version) {
		b = append(b, 0)
	}
	b = body(b)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	c.out = b
	if cap(b) > keptBuffer {
		c.out = nil
	}
	c.sent = (c.sent + 1) & 0x7fffffff
	if err := c.c.nc.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := c.c.nc.Write(b)
	return err
}

// renew logs in again on the same connection (KIP-368), which keeps a follower's fetch session.
func (c *Conn) renew(timeout time.Duration) error {
	c.setReceiving(true)
	defer c.setReceiving(false)
	ctx, cancel := context.WithTimeout(c.c.l.c.ctx, timeout)
	defer cancel()
	if err := c.c.nc.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	return c.c.logIn(ctx)
}

func (c *Conn) setReceiving(receiving bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.receiving = receiving
}

func flexible(key, version int16) bool {
	first := schema.APIs[key].Flexible
	return first >= 0 && version >= first
}

// Receive reads the response to the oldest outstanding request, which must have the given API key
// and version. The result is valid until the next call of Receive. After any error except
// ErrInterrupted, the connection must be closed.
func (c *Conn) Receive(key, version int16, timeout time.Duration) ([]byte, error) {
	if err := c.await(timeout); err != nil {
		return nil, err
	}
	defer c.setReceiving(false)
	var head [8]byte
	if _, err := io.ReadFull(c.c.in, head[:]); err != nil {
		return nil, err
	}
	size, id := int32(binary.BigEndian.Uint32(head[:])), int32(binary.BigEndian.Uint32(head[4:]))
	if most := c.c.l.c.cfg.MaxResponseBytes; size < 4 || size > most {
		return nil, fmt.Errorf("response from %s has %d bytes, but the maximum is %d", c.c.l.to, size, most)
	}
	if id != c.got {
		return nil, fmt.Errorf("%s sent a response with correlation id %d instead of %d", c.c.l.to, id, c.got)
	}
	c.got = (c.got + 1) & 0x7fffffff
	b := c.buffer(int(size) - 4)
	if _, err := io.ReadFull(c.c.in, b); err != nil {
		return nil, err
	}
	if flexible(key, version) && key != apiVersionsKey {
		return skipTags(b)
	}
	return b, nil
}

// buffer returns memory for a response of n bytes. It reuses the previous response's memory unless
// that has been much too large for a while.
func (c *Conn) buffer(n int) []byte {
	if cap(c.in) > keptResponse && n < cap(c.in)/4 {
		c.small++
	} else {
		c.small = 0
	}
	if cap(c.in) < n || c.small > smallResponses {
		c.in, c.small = make([]byte, max(n+n/4, 4096)), 0 // allocate some extra space because sizes vary
	}
	return c.in[:n]
}

// await waits for the first byte of a response.
func (c *Conn) await(timeout time.Duration) error {
	c.mu.Lock()
	if c.interrupted {
		c.interrupted = false
		c.mu.Unlock()
		return ErrInterrupted
	}
	err := c.c.nc.SetReadDeadline(time.Now().Add(timeout))
	c.mu.Unlock()
	if err != nil {
		return err
	}
	_, err = c.c.in.Peek(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		if c.interrupted && errors.Is(err, os.ErrDeadlineExceeded) {
			c.interrupted = false
			return ErrInterrupted
		}
		return err
	}
	c.receiving = true
	return c.c.nc.SetReadDeadline(time.Now().Add(timeout))
}

// Interrupt makes a waiting Receive return ErrInterrupted. If no Receive is waiting, or its
// response has started to arrive, Interrupt ends the next Receive instead.
func (c *Conn) Interrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.interrupted = true
	if !c.receiving {
		_ = c.c.nc.SetReadDeadline(time.Unix(1, 0)) // a closed connection ends the Receive anyway
	}
}

// Request sends a request and waits for its response. There must be no other outstanding requests.
func (c *Conn) Request(req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	version, err := c.Version(req.Key(), req.MaxVersion())
	if err != nil {
		return nil, err
	}
	req.SetVersion(version)
	if err := c.Send(req.Key(), version, timeout, func(b []byte) []byte { return schema.AppendMessage(b, req) }); err != nil {
		return nil, err
	}
	for {
		body, err := c.Receive(req.Key(), version, timeout)
		if errors.Is(err, ErrInterrupted) {
			defer c.Interrupt() // pass the interruption on to the caller's next Receive
			continue
		}
		if err != nil {
			return nil, err
		}
		return decode(req, append([]byte(nil), body...))
	}
}

// Close closes the connection. A waiting Receive returns net.ErrClosed.
func (c *Conn) Close() { c.c.close() }
