package server

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// idle waits until the server would reset every connection that has nothing to deliver.
func idle(t *testing.T, s *Server) {
	t.Helper()
	wait.Until(t, "the connections are idle", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			if time.Since(c.lastActive()) < 2*resetAfter {
				return false
			}
		}
		return true
	})
}

func TestStopResetsIdleConnections(t *testing.T) {
	w := start(t, Config{}, nil)
	c := w.dial()
	c.send(frame(echoKey, 0, 1, false, nil))
	c.expect(1, "")
	idle(t, w.Server)
	if err := w.Stop(context.Background()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read after the stop: %v", err)
	}
}

// TestStopDeliversToSlowReaders stops a server whose kernel still holds the end of a response.
func TestStopDeliversToSlowReaders(t *testing.T) {
	// The response fits in the server's send buffer, but not in the client's receive buffer. Linux
	// doubles both sizes, and by default limits them to 416 KB.
	w := start(t, Config{SendBuffer: 1 << 20}, nil)
	c := w.dial()
	if err := c.Conn.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	body := strings.Repeat("x", 256<<10)
	c.send(frame(echoKey, 0, 1, false, []byte(body)))
	wait.Until(t, "the response is written", func() bool { return w.Metrics("PLAINTEXT").BytesOut.Load() > int64(len(body)) })
	idle(t, w.Server)
	// Read only after the stop. An earlier read could empty the send buffer before the close.
	if err := w.Stop(context.Background()); err != nil {
		t.Fatal(err)
	}
	c.expect(1, body)
}

// A request or a small response ends the idleness of a connection, so it is closed without a reset.
func TestOnlyIdleConnectionsAreReset(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f := func(name string, use func(*conn), want error) {
		t.Helper()
		peer, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer peer.Close()
		tcp, err := l.AcceptTCP()
		if err != nil {
			t.Fatal(err)
		}
		c := &conn{tcp: tcp, now: time.Now().Add(time.Hour)} // a busy machine must not make it idle
		c.active.Store(stamp(time.Now().Add(-time.Hour)))
		use(c)
		c.resetIfIdle()
		if err := tcp.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := peer.Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	f("idle", func(*conn) {}, syscall.ECONNRESET)
	f("request", func(c *conn) { c.active.Store(stamp(c.now)) }, io.EOF)
	f("small response", func(c *conn) { c.sent(10) }, io.EOF)
}
