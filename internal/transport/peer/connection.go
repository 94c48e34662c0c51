package peer

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// connection is an open connection, with the API versions that its peer supports.
type connection struct {
	l        *link
	socket   net.Conn
	nc       net.Conn  // socket, or TLS on top of it
	renew    time.Time // when the SASL session must be renewed; zero if it never ends
	used     bool      // the link has sent a request
	in       *bufio.Reader
	versions [schema.MaxAPIKey + 1]served

	abandoned bool // review is about to reset it; guarded by l.mu

	ended chan struct{} // closed when the reader has exited; err is the reason
	err   error
	once  sync.Once
}

type served struct {
	ok       bool
	min, max int16
}

// connect dials, sets up TLS, negotiates API versions, and authenticates. ctx limits the total
// time.
func connect(ctx context.Context, l *link) (c *connection, err error) {
	cfg := &l.c.cfg
	nc, err := cfg.Dial(ctx, "tcp", net.JoinHostPort(l.to.Host, strconv.Itoa(int(l.to.Port))))
	if err != nil {
		return nil, err
	}
	// When ctx is done, close the connection to unblock reads and writes.
	watched := nc
	stop := context.AfterFunc(ctx, func() { _ = watched.Close() })
	defer func() {
		if !stop() && err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			if ctx.Err() != nil && !errors.Is(err, context.DeadlineExceeded) {
				err = fmt.Errorf("%w: %w", context.Cause(ctx), err)
			}
			_ = watched.Close()
			c = nil
		}
	}()
	if cfg.Security.TLS != nil {
		if nc, err = l.handshake(ctx, nc); err != nil {
			return nil, err
		}
	}
	c = &connection{l: l, socket: watched, nc: nc, in: bufio.NewReaderSize(nc, 16<<10), ended: make(chan struct{})}
	if err = c.negotiate(); err != nil {
		return nil, err
	}
	if cfg.Security.SASL != nil {
		if err = c.logIn(ctx); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// negotiate requests the API versions that the peer supports. An older peer responds with version 0
// and lists the versions of ApiVersions it supports. In this case, negotiate repeats the request
// with one of them.
func (c *connection) negotiate() error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version = schema.APIs[req.Key()].Max
	req.ClientSoftwareName, req.ClientSoftwareVersion = c.l.c.cfg.SoftwareName, c.l.c.cfg.SoftwareVersion
	req.NodeID = -1
	for tries := 0; ; tries++ {
		body, err := c.roundTrip(req)
		if err != nil {
			return fmt.Errorf("ApiVersions: %w", err)
		}
		resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
		unsupported := len(body) >= 2 && int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code
		if unsupported {
			resp.Version = 0
		}
		if err := schema.ReadResponse(resp, body); err != nil {
			return fmt.Errorf("ApiVersions: %w", err)
		}
		if unsupported && tries == 0 {
			req.Version = 0
			for _, k := range resp.ApiKeys {
				if k.ApiKey == req.Key() {
					req.Version = min(k.MaxVersion, schema.APIs[req.Key()].Max)
				}
			}
			continue
		}
		if err := kerr.ForCode(resp.ErrorCode); err != nil {
			return fmt.Errorf("ApiVersions: %w", err)
		}
		for _, k := range resp.ApiKeys {
			if k.ApiKey >= 0 && k.ApiKey <= schema.MaxAPIKey {
				c.versions[k.ApiKey] = served{true, k.MinVersion, k.MaxVersion}
			}
		}
		return nil
	}
}

// version returns the highest version that the peer, this client and the caller allow.
func (c *connection) version(req kmsg.Request, r Range) (int16, error) {
	key := req.Key()
	if key < 0 || key > schema.MaxAPIKey || !c.versions[key].ok {
		return 0, kerr.UnsupportedVersion.With("node %s does not support API %d", c.l.to, key)
	}
	peer, own := c.versions[key], &schema.APIs[key]
	lowest, highest := max(peer.min, r.Min), min(peer.max, r.Max, req.MaxVersion())
	// Send an API that 4.4 no longer supports only to older nodes, in any version they support.
	if !own.Removed() {
		lowest, highest = max(lowest, own.Min), min(highest, own.MaxUnstable)
	}
	if f := c.l.c.cfg.Cap; f != nil {
		highest = min(highest, f(key, highest))
	}
	if lowest > highest {
		return 0, kerr.UnsupportedVersion.With("node %s supports API %d in versions %d to %d, not in %d to %d", c.l.to, key, peer.min, peer.max, r.Min, r.Max)
	}
	return highest, nil
}

// appendRequest appends a request with its length and header, and counts it.
func (c *Client) appendRequest(dst []byte, req kmsg.Request, id int32) []byte {
	at, clientID := len(dst), c.cfg.ClientID
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint16(dst, uint16(req.Key()))
	dst = binary.BigEndian.AppendUint16(dst, uint16(req.GetVersion()))
	dst = binary.BigEndian.AppendUint32(dst, uint32(id))
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(clientID)))
	dst = append(dst, clientID...)
	if req.IsFlexible() {
		dst = append(dst, 0)
	}
	dst = schema.AppendMessage(dst, req)
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	c.Traffic.Requests.Add(1)
	c.Traffic.BytesOut.Add(int64(len(dst) - at))
	return dst
}

// apiVersionsKey is the only API whose response never has tagged fields in its header, because the
// client may be too old to parse them.
const apiVersionsKey = 18

// roundTrip sends one request and returns the response's body. It may only be used before other
// calls can use the connection.
func (c *connection) roundTrip(req kmsg.Request) ([]byte, error) {
	const id = -1 // never used by calls
	if _, err := c.nc.Write(c.l.c.appendRequest(nil, req, id)); err != nil {
		return nil, err
	}
	got, body, err := c.receive()
	if err != nil {
		return nil, err
	}
	if got != id {
		return nil, fmt.Errorf("received a response with correlation id %d instead of %d", got, id)
	}
	return headless(req, body)
}

// exchange is like roundTrip, but with a negotiated version. It is used for authentication.
func (c *connection) exchange(req kmsg.Request) (kmsg.Response, error) {
	v, err := c.version(req, Range{Max: req.MaxVersion()})
	if err != nil {
		return nil, err
	}
	req.SetVersion(v)
	body, err := c.roundTrip(req)
	if err != nil {
		return nil, err
	}
	return decode(req, body)
}

// receive reads one response and returns the correlation id and the bytes that follow it.
func (c *connection) receive() (id int32, rest []byte, err error) {
	var head [8]byte
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return 0, nil, err
	}
	size := int32(binary.BigEndian.Uint32(head[:]))
	if size < 4 || size > c.l.c.cfg.MaxResponseBytes {
		return 0, nil, fmt.Errorf("response has %d bytes, but the maximum is %d", size, c.l.c.cfg.MaxResponseBytes)
	}
	if buffer := c.l.c.cfg.Buffer; buffer != nil {
		rest = buffer(int(size - 4))
	}
	if rest == nil {
		rest = make([]byte, size-4)
	}
	if _, err := io.ReadFull(c.in, rest); err != nil {
		return 0, nil, err
	}
	c.l.c.Traffic.Responses.Add(1)
	c.l.c.Traffic.BytesIn.Add(4 + int64(size))
	return int32(binary.BigEndian.Uint32(head[4:])), rest, nil
}

// headless removes the tagged fields of the response's header.
func headless(req kmsg.Request, rest []byte) ([]byte, error) {
	if !req.IsFlexible() || req.Key() == apiVersionsKey {
		return rest, nil
	}
	return skipTags(rest)
}

func skipTags(rest []byte) ([]byte, error) {
	n, rest, err := uvarint(rest)
	for ; err == nil && n > 0; n-- {
		var size uint32
		if _, rest, err = uvarint(rest); err != nil {
			break
		}
		if size, rest, err = uvarint(rest); err != nil {
			break
		}
		if uint64(size) > uint64(len(rest)) {
			err = io.ErrUnexpectedEOF
			break
		}
		rest = rest[size:]
	}
	if err != nil {
		return nil, fmt.Errorf("response header: %w", err)
	}
	return rest, nil
}

func uvarint(b []byte) (uint32, []byte, error) {
	v, n := binary.Uvarint(b[:min(len(b), 5)])
	if n <= 0 || v > 1<<32-1 {
		return 0, nil, io.ErrUnexpectedEOF
	}
	return uint32(v), b[n:], nil
}

// decode decodes a response. Its records and strings may reference body, so body must not be
// reused.
func decode(req kmsg.Request, body []byte) (kmsg.Response, error) {
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	if u, ok := resp.(interface{ UnsafeReadFrom([]byte) error }); ok {
		if _, err := schema.CheckResponse(resp.Key(), resp.GetVersion(), body); err != nil {
			return nil, err
		}
		if err := u.UnsafeReadFrom(body); err != nil {
			return nil, err
		}
		return resp, nil
	}
	if err := schema.ReadResponse(resp, body); err != nil {
		return nil, err
	}
	return resp, nil
}

// read is the connection's reader goroutine. It passes each response to the call waiting for it.
func (c *connection) read() {
	defer c.l.c.tasks.Done()
	defer close(c.ended)
	for {
		id, rest, err := c.receive()
		if err != nil {
			c.err = err
			return
		}
		k, err := c.l.answered(id)
		if err != nil {
			c.err = err
			return
		}
		body, err := headless(k.req, rest)
		var resp kmsg.Response
		if err == nil {
			resp, err = decode(k.req, body)
		}
		if err != nil {
			c.err = fmt.Errorf("response to %s: %w", kmsg.NameForKey(k.req.Key()), err)
			k.done(nil, fmt.Errorf("%s: %w", c.l.to, c.err))
			return
		}
		k.done(resp, nil)
	}
}

// close closes the connection, which also ends its reader goroutine.
func (c *connection) close() { c.once.Do(func() { _ = c.socket.Close() }) }
