package server

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// TestWrapped repeats the basic tests over TLS: requests in pieces, delayed responses, for which a
// read is interrupted in the middle of a TLS record, and files, which must be copied.
func TestWrapped(t *testing.T) {
	content := bytes.Repeat([]byte("0123456789abcdef"), 40_000)
	name := filepath.Join(t.TempDir(), "segment")
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var released atomic.Int64
	ws := newWaits()
	pair := tlstest.Authority(t, "broker")
	cert, err := tls.LoadX509KeyPair(pair.File, pair.File)
	if err != nil {
		t.Fatal(err)
	}
	cfg := &tls.Config{Certificates: []tls.Certificate{cert}}
	w := start(t, Config{Listeners: []Listener{{
		Name: "SSL", Host: "127.0.0.1",
		Table: table(map[int16]rpc.Handler{waitKey: ws.handle, fileKey: func(r *rpc.Request) *rpc.Pending {
			r.Response.AppendSource(&osFile{file, 0, len(content), false, &released})
			r.Response.Buf = append(r.Response.Buf, "end"...)
			return nil
		}}),
		Wrap: func(nc net.Conn) (net.Conn, string, error) {
			c := tls.Server(nc, cfg)
			return c, "", c.Handshake()
		},
	}}}, nil)
	c := w.dial()
	c.Conn = tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true})
	for i, n := range []string{"a", "b", "c"} {
		c.send(frame(waitKey, 0, int32(i), false, []byte(n)))
	}
	ws.complete(t, "b")
	ws.complete(t, "a")
	c.expect(0, "a")
	c.expect(1, "b")
	big := bytes.Repeat([]byte("x"), 500_000)
	half := frame(echoKey, 0, 7, false, big)
	c.send(half[:1000])
	ws.complete(t, "c")
	c.expect(2, "c")
	c.send(half[1000:])
	c.expect(7, string(big))
	c.send(frame(fileKey, 0, 8, false, nil))
	c.expect(8, string(content)+"end")
	if released.Load() != 1 {
		t.Error("not released")
	}

	// One client doesn't speak TLS. Another one is silent while the server stops.
	plain := w.dial()
	plain.send(frame(echoKey, 0, 1, false, nil))
	wait.Until(t, "refused", func() bool { return w.Metrics("SSL").FailedHandshakes.Load() == 1 })
	wait.Until(t, "logged", func() bool { return strings.Contains(w.log.String(), "handshake") })
	silent := w.dial()
	wait.Until(t, "accepted", func() bool { return w.Metrics("SSL").Accepted.Load() == 3 })
	c.Close()
	if err := w.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	silent.closed()
}

// startSASL starts a listener on which alice can log in with PLAIN. zeroKey returns the principal.
func startSASL(t *testing.T, cfg Config) *world {
	apis := table(map[int16]rpc.Handler{int16(kmsg.SASLHandshake): echo, zeroKey: func(r *rpc.Request) *rpc.Pending {
		r.Response.Buf = append(r.Response.Buf, r.Conn.Principal...)
		return nil
	}})
	cfg.Listeners = []Listener{{Name: "SASL", Host: "127.0.0.1", Table: apis, MaxLoginBytes: 512 << 10,
		SASL: []sasl.Mechanism{{Name: "PLAIN", Begin: func() sasl.Exchange { return sasl.Plain{"alice": "right"} }}}}}
	return start(t, cfg, nil)
}

// sendPassword logs in with SaslHandshake version 0.
func (c *client) sendPassword(password string) {
	c.send(frame(int16(kmsg.SASLHandshake), 0, 1, false, (&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}).AppendTo(nil)))
	c.answer()
	token := "\x00alice\x00" + password
	c.send(append([]byte{0, 0, 0, byte(len(token))}, token...))
}

// works checks that a client can log in and then send large requests.
func (w *world) works(t *testing.T) {
	c, large := w.dial(), make([]byte, 1<<20)
	c.sendPassword("right")
	if n, err := c.Read(make([]byte, 4)); n != 4 {
		t.Fatalf("no reply to the token: %v", err)
	}
	c.send(frame(zeroKey, 0, 2, false, nil), frame(echoKey, 0, 3, false, large))
	c.expect(2, "User:alice")
	c.expect(3, string(large))
}

func TestLogin(t *testing.T) {
	const delay = 50 * time.Millisecond
	w := startSASL(t, Config{FailedLoginDelay: delay})
	w.works(t)
	f := func(why string, least time.Duration, send func(*client)) {
		t.Helper()
		c, begin := w.dial(), time.Now()
		send(c)
		c.closed()
		if took := time.Since(begin); took < least {
			t.Errorf("%s: closed after only %v", why, took)
		}
		wait.Until(t, "the log has "+why, func() bool { return strings.Contains(w.log.String(), why) })
	}
	f("it must match user_alice in the listener's sasl.jaas.config", delay, func(c *client) { c.sendPassword("guess") })
	f("before the SASL handshake", 0, func(c *client) { c.send(frame(zeroKey, 0, 1, false, nil)) })
	f("larger than 524288", delay, func(c *client) { c.send([]byte{0, 8, 0, 1}) })
	f("the client uses TLS", delay, func(c *client) { c.send([]byte{0x16, 3, 1, 0}) })
	if log := w.log.String(); strings.Contains(log, "guess") || strings.Contains(log, "right") {
		t.Errorf("a password is in the log:\n%s", log)
	}
}

func TestSlowLogin(t *testing.T) {
	w := startSASL(t, Config{HandshakeTime: time.Millisecond})
	w.dial() // a silent connection stays open
	slow := w.dial()
	slow.send([]byte{0})
	slow.closed()
	wait.Until(t, "one connection is left", func() bool { return w.Metrics("SASL").Connections.Load() == 1 })
}

// TestStrangersShareABudget has many clients announce the largest frame before their login
// (CVE-2022-34917). They should neither get that much memory nor hold up other clients.
func TestStrangersShareABudget(t *testing.T) {
	const strangers = 400
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	w, before := startSASL(t, Config{QueuedBytes: 4 << 20}), heap()
	for range strangers {
		w.dial().send([]byte{0, 8, 0, 0})
	}
	wait.Until(t, "all sizes are read", func() bool { return w.Metrics("SASL").BytesIn.Load() == 4*strangers })
	w.works(t)
	if grown := heap() - before; grown > 2*loginBytes {
		t.Errorf("the heap has grown by %d MB", grown>>20)
	}
}

// TestEndlessHandshake checks that one client can't take the budget of all others. crypto/tls
// limits the size of messages, but not the padding of the records that carry them.
func TestEndlessHandshake(t *testing.T) {
	const size = 1 << 20
	result := make(chan error, 1)
	w := start(t, Config{Listeners: []Listener{{Name: "SSL", Host: "127.0.0.1", Wrap: func(nc net.Conn) (net.Conn, string, error) {
		_, err := io.CopyN(io.Discard, nc, size)
		result <- err
		return nc, "", err
	}}}}, nil)
	w.dial().Write(make([]byte, size)) // the server closes the connection before the end
	if err := <-result; err == nil || !strings.Contains(err.Error(), "handshake is larger") {
		t.Errorf("the handshake ended with %v", err)
	}
	wait.Until(t, "the budget is free", func() bool { return w.loginBudget.left() == loginBytes })
}

func TestLoginsAreCounted(t *testing.T) {
	plain := sasl.Mechanism{Name: "PLAIN", MaxSession: time.Nanosecond, Begin: func() sasl.Exchange { return sasl.Plain{"alice": "right"} }}
	w := start(t, Config{Listeners: []Listener{{Name: "SASL", Host: "127.0.0.1", MaxLoginBytes: 512 << 10, SASL: []sasl.Mechanism{plain},
		Table: table(map[int16]rpc.Handler{int16(kmsg.SASLHandshake): echo})}}}, nil)
	loggedIn := func() *client {
		c := w.dial()
		c.sendPassword("right")
		if n, err := c.Read(make([]byte, 4)); n != 4 {
			t.Fatalf("no reply to the token: %v", err)
		}
		return c
	}
	w.dial().sendPassword("wrong")
	loggedIn().sendPassword("right")
	loggedIn().sendPassword("wrong")
	loggedIn().send(frame(echoKey, 0, 2, false, nil))
	m := w.Metrics("SASL")
	wait.Equal(t, [5]int64{3, 1, 1, 1, 1}, func() [5]int64 {
		return [5]int64{m.Logins.Load(), m.FailedHandshakes.Load(), m.Reauthentications.Load(), m.FailedReauthentications.Load(), m.ExpiredSessions.Load()}
	})
}
