package server

// These tests connect to a real server through the loopback interface, and send frames they build
// themselves. The handlers are small test handlers.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/time/rate"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestMain(m *testing.M) {
	wipeBuffers = true
	goleak.VerifyTestMain(m)
}

// The keys of the APIs in these tests. echo responds with the request's body. Each test sets the
// handlers of the others.
const (
	echoKey = 3
	waitKey = 1
	fileKey = 2
	zeroKey = 0
)

// logBuffer collects the server's log output.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

type world struct {
	*Server
	t   testing.TB
	log *logBuffer
}

func echo(r *rpc.Request) *rpc.Pending {
	r.Response.Buf = append(r.Response.Buf, r.Body...)
	return nil
}

// table returns a table with echo as API 3, versions 0 and 1, flexible from version 1, and with the
// given handlers.
func table(handlers map[int16]rpc.Handler) *rpc.Table {
	t := new(rpc.Table)
	t.APIs[echoKey] = &rpc.API{Key: echoKey, Name: "Metadata", Max: 1, Flexible: 1, Handle: echo}
	t.APIs[apiVersionsKey] = &rpc.API{Key: apiVersionsKey, Name: "ApiVersions", Max: 5, Flexible: 3, Handle: echo}
	for k, h := range handlers {
		t.APIs[k] = &rpc.API{Key: k, Name: "API", Flexible: -1, Handle: h}
	}
	return t
}

func start(t testing.TB, cfg Config, handlers map[int16]rpc.Handler) *world {
	t.Helper()
	w := &world{t: t, log: new(logBuffer)}
	cfg.lookEvery = cmp.Or(cfg.lookEvery, time.Hour) // a busy machine can make any client stall
	if len(cfg.Listeners) == 0 {
		cfg.Listeners = []Listener{{Name: "PLAINTEXT", Host: "127.0.0.1"}}
	}
	for i := range cfg.Listeners {
		if cfg.Listeners[i].Table == nil {
			cfg.Listeners[i].Table = table(handlers)
		}
	}
	s, err := New(cfg, slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Listen(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := s.Serve(); err != nil {
		t.Fatal(err)
	}
	w.Server = s
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Patience)
		defer cancel()
		if err := s.Stop(ctx); err != nil {
			t.Error(err)
		}
	})
	return w
}

func (w *world) dial() *client { return w.dialTo(w.Server.listeners[0].Name) }

func (w *world) dialTo(listener string) *client {
	w.t.Helper()
	a, ok := w.Addr(listener)
	if !ok {
		w.t.Fatalf("no listener %s", listener)
	}
	nc, err := net.Dial("tcp", a.String())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(wait.Patience)); err != nil {
		w.t.Fatal(err)
	}
	return &client{Conn: nc, t: w.t}
}

// pauseBriefly paces a goroutine that makes load.
func pauseBriefly() { <-time.After(time.Millisecond) }

type client struct {
	net.Conn
	t testing.TB
}

// frame builds a request with header version 1, or 2 if it is flexible.
func frame(key, version int16, id int32, flexible bool, body []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, 0)
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = binary.BigEndian.AppendUint32(b, uint32(id))
	b = append(b, 0, 1, 'c')
	if flexible {
		b = append(b, 0)
	}
	b = append(b, body...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

func (c *client) send(frames ...[]byte) {
	c.t.Helper()
	if _, err := c.Write(bytes.Join(frames, nil)); err != nil {
		c.t.Fatal(err)
	}
}

// answer reads one response with header version 0.
func (c *client) answer() (id int32, body []byte) {
	c.t.Helper()
	var h [4]byte
	if _, err := io.ReadFull(c, h[:]); err != nil {
		c.t.Fatal(err)
	}
	b := make([]byte, binary.BigEndian.Uint32(h[:]))
	if _, err := io.ReadFull(c, b); err != nil {
		c.t.Fatal(err)
	}
	return int32(binary.BigEndian.Uint32(b)), b[4:]
}

func (c *client) expect(id int32, body string) {
	c.t.Helper()
	gotID, got := c.answer()
	if gotID != id || string(got) != body {
		c.t.Fatalf("answer %d %q, want %d %q", gotID, got, id, body)
	}
}

// closed checks that the server closes the connection without sending anything more.
func (c *client) closed() {
	c.t.Helper()
	var b [64]byte
	n, err := c.Read(b[:])
	if n > 0 || err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("connection is not closed: %d bytes %x, %v", n, b[:n], err)
	}
}

func TestEcho(t *testing.T) {
	w := start(t, Config{}, nil)
	c := w.dial()
	c.send(frame(echoKey, 0, 7, false, []byte("hello")))
	c.expect(7, "hello")
	c.send(frame(echoKey, 1, 8, true, []byte("flexible")))
	c.expect(8, "\x00flexible")
	// The response to ApiVersions has no tagged fields in its header, and the handler receives
	// requests with any version.
	c.send(frame(apiVersionsKey, 3, 9, true, []byte("a")), frame(apiVersionsKey, 99, 10, true, []byte("b")), frame(apiVersionsKey, -1, 11, false, []byte("c")))
	c.expect(9, "a")
	c.expect(10, "b")
	c.expect(11, "c")
	wait.Until(t, "counted", func() bool { return w.Metrics("PLAINTEXT").BytesIn.Load() > 0 })
}

func TestRefused(t *testing.T) {
	w := start(t, Config{MaxRequestBytes: 1000}, nil)
	w.loud.lines.SetLimit(rate.Inf)
	f := func(why string, frames ...[]byte) {
		t.Helper()
		c := w.dial()
		c.send(frame(echoKey, 0, 1, false, nil))
		c.expect(1, "")
		c.send(frames...)
		c.closed()
		if !strings.Contains(w.log.String(), why) {
			t.Errorf("no line with %q in the log:\n%s", why, w.log)
		}
	}
	f("invalid receive (size = -1)", []byte{0xff, 0xff, 0xff, 0xff})
	f("invalid receive (size = 1001 larger than 1000)", []byte{0, 0, 3, 0xe9})
	f("invalid receive (size = 2147483647 larger than 1000)", []byte{0x7f, 0xff, 0xff, 0xff})
	f("truncated request header", []byte{0, 0, 0, 0})
	f("truncated request header", []byte{0, 0, 0, 1, 5})
	f("api key 94 which is not enabled", frame(94, 0, 1, false, nil))
	f("api key -1 which is not enabled", frame(-1, 0, 1, false, nil))
	f("api key 32767 which is not enabled", frame(32767, 0, 1, false, nil))
	f("version 2 which is not supported", frame(echoKey, 2, 1, false, nil))
	f("version -1 which is not supported", frame(echoKey, -1, 1, false, nil))
	f("more than 10000 tagged", func() []byte {
		b := frame(echoKey, 1, 1, false, []byte{0x91, 0x4e})
		return b
	}())
}
