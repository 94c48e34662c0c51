package zkclient

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is a connection to one server. After open and sasl it belongs to the library, and stands
// between that and the socket:
//   - It answers the library's request for a session with the session that is already open.
//   - It checks each response before the library decodes it.
//   - It joins the requests that are waiting into one write.
//   - It keeps the cause of a failure, which the library doesn't return.
type conn struct {
	net.Conn               // with TLS, if that is on
	socket   net.Conn      // without TLS, whose Close would wait for a frozen server
	in       *bufio.Reader // reads from Conn
	timeout  time.Duration // of the session, as the server has set it

	failed context.Context // its cause is the first failure
	cancel context.CancelCauseFunc

	unread  []byte // the rest of the frame that the library is reading
	greeted bool   // the library has written its request for a session

	wake chan struct{} // signals that unsent has grown
	mu   sync.Mutex
	// Both are bounded by the calls in progress, because each call waits for its response.
	unsent  []byte
	opcodes map[int32]int32 // of the requests without a response, by xid
}

var (
	errSilent      = errors.New("the server doesn't answer")
	errHungUp      = errors.New("the server has closed the connection")
	errMalformed   = errors.New("the answer is not in ZooKeeper's protocol")
	errCredentials = errors.New("ZooKeeper doesn't accept the credentials")
	errNeedsLogin  = errors.New("ZooKeeper requires a login; name a JAAS file with a Client section in KAFKA_OPTS (-Djava.security.auth.login.config=FILE)")
)

func newConn(socket net.Conn) *conn {
	c := &conn{Conn: socket, socket: socket, wake: make(chan struct{}, 1), opcodes: map[int32]int32{}}
	c.failed, c.cancel = context.WithCancelCause(context.Background())
	return c
}

// fail closes the connection. It keeps the first cause.
func (c *conn) fail(cause error) {
	c.cancel(plainly(cause))
	_ = c.socket.Close() // nothing is lost that the callers don't already take for lost
}

// failure returns why the connection has ended, or nil if it works.
func (c *conn) failure() error { return context.Cause(c.failed) }

// plainly replaces the network errors whose text says little.
func plainly(err error) error {
	switch {
	case errors.As(err, new(*net.DNSError)):
		return err
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return errSilent
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return errHungUp
	}
	return err
}

// open asks for a new session, and leaves the response for the library.
func (c *conn) open(timeout time.Duration) error {
	response, err := c.exchange(connectRequest(timeout))
	if err != nil {
		return err
	}
	c.unread = response
	c.timeout, err = parseConnectResponse(response)
	return err
}

// sasl sends a token of a login, and returns the server's.
func (c *conn) sasl(token []byte) ([]byte, error) {
	response, err := c.exchange(saslRequest(token))
	if err != nil {
		return nil, err
	}
	return parseSASLResponse(response)
}

func (c *conn) exchange(request []byte) (response []byte, err error) {
	if _, err := c.Conn.Write(request); err != nil {
		return nil, err
	}
	return readFrame(c.in, maxHandshake)
}

// Write takes one whole request from the library. It never fails: the library would then report
// the failure of that request twice, and could block for ever doing so.
func (c *conn) Write(request []byte) (int, error) {
	if !c.greeted {
		c.greeted = true
		return len(request), nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unsent = append(c.unsent, request...)
	if xid := int32(binary.BigEndian.Uint32(request[4:])); xid != pingXid {
		c.opcodes[xid] = int32(binary.BigEndian.Uint32(request[8:]))
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
	return len(request), nil
}

// SetWriteDeadline does nothing. If a write is stuck, the library's read times out.
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// send writes the requests until the connection fails.
func (c *conn) send() {
	var batch []byte
	for {
		select {
		case <-c.failed.Done():
			return
		case <-c.wake:
		}
		c.mu.Lock()
		batch, c.unsent = c.unsent, batch[:0]
		c.mu.Unlock()
		if _, err := c.Conn.Write(batch); err != nil {
			c.fail(err)
		}
	}
}

// Read gives the library the responses that have passed the check.
func (c *conn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		frame, err := readFrame(c.in, maxResponse)
		if err == nil {
			err = checkResponse(frame, c.takeOpcode)
		}
		if err != nil {
			c.fail(err)
			return 0, err
		}
		c.unread = frame
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *conn) takeOpcode(xid int32) (opcode int32, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	opcode, ok = c.opcodes[xid]
	delete(c.opcodes, xid)
	return opcode, ok
}

// Close is called by the library when it has stopped reading.
func (c *conn) Close() error {
	c.fail(errClosed)
	return nil
}
