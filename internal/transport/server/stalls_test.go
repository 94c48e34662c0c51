package server

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// secured is a server with one kind of listener.
type secured struct {
	*world
	protocol string
}

// eachProtocol runs a test with each way to read a socket. PORTABLE is plaintext without a
// rawSocket, as on macOS.
func eachProtocol(t *testing.T, cfg Config, handlers map[int16]rpc.Handler, test func(*testing.T, secured)) {
	pair := tlstest.Authority(t, "broker")
	cert, err := tls.LoadX509KeyPair(pair.File, pair.File)
	if err != nil {
		t.Fatal(err)
	}
	for _, protocol := range []string{"PLAINTEXT", "PORTABLE", "SSL", "SASL_PLAINTEXT", "SASL_SSL"} {
		t.Run(protocol, func(t *testing.T) {
			l := Listener{Name: protocol, Host: "127.0.0.1", Table: table(handlers), MaxLoginBytes: 512 << 10}
			if strings.HasSuffix(protocol, "SSL") {
				l.Wrap = wrapWith(cert)
			}
			if strings.HasPrefix(protocol, "SASL") {
				l.Table.APIs[kmsg.SASLHandshake] = &rpc.API{Key: int16(kmsg.SASLHandshake), Flexible: -1, Handle: echo}
				l.SASL = []sasl.Mechanism{{Name: "PLAIN", Begin: func() sasl.Exchange { return sasl.Plain{"alice": "right"} }}}
			}
			cfg.Listeners, cfg.portable = []Listener{l}, protocol == "PORTABLE"
			w := start(t, cfg, nil)
			t.Cleanup(func() { _ = w.Stop(t.Context()) }) // it has ended, so Stop waits for no request
			test(t, secured{w, protocol})
		})
	}
}

func wrapWith(cert tls.Certificate) func(net.Conn) (net.Conn, string, error) {
	cfg := &tls.Config{Certificates: []tls.Certificate{cert}}
	return func(nc net.Conn) (net.Conn, string, error) {
		c := tls.Server(nc, cfg)
		return c, "", c.Handshake()
	}
}

// connect returns a client that has logged in.
func (w secured) connect() *client {
	c := w.dial()
	if strings.HasSuffix(w.protocol, "SSL") {
		c.Conn = tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true})
	}
	if strings.HasPrefix(w.protocol, "SASL") {
		c.sendPassword("right")
		if _, err := io.ReadFull(c, make([]byte, 4)); err != nil {
			w.t.Fatalf("no reply to the token: %v", err)
		}
	}
	return c
}

func (w *world) awaitUsed(bytes int64) {
	w.t.Helper()
	wait.Equal(w.t, bytes, func() int64 { used, _, _ := w.RequestMemory(false); return used })
}

func silently(*rpc.Request) *rpc.Pending { return nil }

// flood answers with more than the buffers of a socket hold.
func flood(r *rpc.Request) *rpc.Pending {
	r.Response.Buf = floodBytes
	return nil
}

var floodBytes = make([]byte, 32<<20)

// hold keeps the connection's later requests waiting, like a Fetch with a long max.wait.ms.
func hold(*rpc.Request) *rpc.Pending {
	return &rpc.Pending{Resume: func(*rpc.Request, bool) *rpc.Pending { return nil }}
}

var stallHandlers = map[int16]rpc.Handler{zeroKey: silently, fileKey: flood, waitKey: hold}

func sized(key int16, n int) []byte { return frame(key, 0, 1, false, make([]byte, n)) }

// Once a request has been handled, its connection needs no shared memory, whatever it waits for.
func TestMemoryEndsWithTheRequest(t *testing.T) {
	f := func(name string, key int16, then func(secured, *client)) {
		t.Run(name, func(t *testing.T) {
			eachProtocol(t, Config{QueuedBytes: 8 << 20}, stallHandlers, func(t *testing.T, w secured) {
				c := w.connect()
				c.send(sized(zeroKey, 130_000))
				c.expect(1, "")
				c.send(sized(key, 130_000))
				then(w, c)
				w.awaitUsed(0)
			})
		})
	}
	f("idle", zeroKey, func(w secured, c *client) {
		c.expect(1, "")
		wait.Until(w.t, "the connection waits", func() bool { return w.count(reading) == 1 })
	})
	f("long poll", waitKey, func(w secured, _ *client) {
		wait.Until(w.t, "the connection waits", func() bool { return w.count(parked) == 1 })
	})
	f("unread response", fileKey, func(w secured, c *client) {
		if _, err := c.Read(make([]byte, 1)); err != nil {
			w.t.Fatal(err)
		}
	})
}

// count returns the number of connections in a state.
func (w *world) count(state int32) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.conns {
		if c.state.Load() == state {
			n++
		}
	}
	return n
}

// One client takes all memory and stalls. Another one must get through.
func TestStalledClientIsClosed(t *testing.T) {
	// f lets an earlier request end with finish, while a large one is half sent.
	f := func(name string, finish rpc.Handler) {
		pendings := make(chan *rpc.Pending, 1)
		handlers := map[int16]rpc.Handler{zeroKey: silently, waitKey: func(*rpc.Request) *rpc.Pending {
			p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { finish(r) }}
			pendings <- p
			return p
		}}
		t.Run(name, func(t *testing.T) {
			eachProtocol(t, Config{QueuedBytes: 100_000, lookEvery: 5 * time.Millisecond}, handlers, func(t *testing.T, w secured) {
				stalled := w.connect()
				before := w.Metrics(w.protocol).BytesIn.Load()
				stalled.send(sized(waitKey, 0), sized(zeroKey, 200_000)[:100_000])
				wait.Until(t, "it is read", func() bool { return w.Metrics(w.protocol).BytesIn.Load() >= before+100_000 })
				(<-pendings).Complete()
				other := w.connect()
				other.send(sized(zeroKey, 20_000))
				other.expect(1, "")
				wait.Until(t, "the log names the client", func() bool { return strings.Contains(w.log.String(), "because it stalls") })
				if report, ok := w.MemoryShortage(); !ok || report.Closed != 1 {
					t.Errorf("the report is %+v, %v", report, ok)
				}
			})
		})
	}
	f("inside a request", silently)
	f("behind an unread response", flood)
	f("behind a throttle", func(r *rpc.Request) *rpc.Pending {
		r.Response.Throttle = time.Hour
		return nil
	})
}

// Strangers that stall in large handshakes must not keep out a client with a long chain.
func TestStalledHandshakesAreClosed(t *testing.T) {
	const size = 400 << 10
	w := start(t, Config{HandshakeTime: time.Hour, lookEvery: 20 * time.Millisecond, Listeners: []Listener{{
		Name: "SSL", Host: "127.0.0.1", Wrap: func(nc net.Conn) (net.Conn, string, error) {
			_, err := io.CopyN(io.Discard, nc, size)
			return nc, "", err
		},
	}}}, nil)
	const strangers = loginBytes / (size - freeHandshakeBytes)
	for range strangers {
		c := w.dial()
		c.send(make([]byte, freeHandshakeBytes))
		_, _ = c.Write(make([]byte, size-freeHandshakeBytes-1)) // the last ones may be refused
	}
	wait.Until(t, "the budget is taken", func() bool {
		return w.loginBudget.available.Load() < size/2 || w.Metrics("SSL").Ended.Load() > 0
	})
	wait.For(t, "a large handshake", func() error {
		c := w.dial()
		defer c.Close()
		_, _ = c.Write(append(make([]byte, size), sized(echoKey, 0)...)) // the read fails too
		_, err := c.Read(make([]byte, 1))
		return err
	})
}

// A client that doesn't take its response has no use for a processor.
func TestUnreadResponseHoldsNoTurn(t *testing.T) {
	gate := admission.NewGate(1, time.Now)
	cfg := Config{SendBuffer: 4096, turnGate: func(time.Time) *admission.Gate { return gate }}
	eachProtocol(t, cfg, stallHandlers, func(t *testing.T, w secured) {
		if !canRaw || w.cfg.portable {
			t.Skip("package net doesn't say when a write waits")
		}
		c, other := w.connect(), w.connect()
		c.send(sized(fileKey, 0))
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		other.send(frame(echoKey, 0, 2, false, []byte("xxx")))
		other.expect(2, "xxx")
	})
}

// sender models a client with a request of 1 MB.
type sender struct {
	name    string
	from    int   // the look at which it gets its memory
	perLook int64 // bytes
}

func TestWhoIsClosed(t *testing.T) {
	const size, step = 1 << 20, 1 << 20 / stepsPerShare
	const enough, slow, trickle = step / slowLooks, step / slowLooks / 4, 1
	// f lets slow connections keep so many requests, and lists who is closed at which look.
	f := func(kept int64, want string, senders ...sender) {
		t.Helper()
		var seen paces
		var got []string
		conns, closed := make([]conn, len(senders)), map[*conn]bool{}
		for look := range 2000 {
			var sightings []sighting
			for i, s := range senders {
				if moved := int64(look-s.from) * s.perLook; look >= s.from && moved < size && !closed[&conns[i]] {
					conns[i].clientID = s.name
					sightings = append(sightings, sighting{&conns[i], size, moved})
				}
			}
			for _, c := range seen.look(sightings, kept*size) {
				closed[c] = true
				got = append(got, fmt.Sprint(c.clientID, "@", look))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("closed %q, want %q", got, want)
		}
	}
	f(0, "", sender{"a", 0, enough}, sender{"b", 3, enough})
	f(0, "a@8 b@11", sender{"a", 0, 0}, sender{"b", 3, trickle})
	f(2, "", sender{"a", 0, 0}, sender{"b", 0, slow}) // they harm nobody
	f(1, "a@28", sender{"a", 0, trickle}, sender{"b", 20, slow})
	f(1, "b@9 c@10", sender{"a", 0, slow}, sender{"b", 1, slow}, sender{"c", 2, slow})
}

// A connection that waits for the node, here for a handler or for acknowledgements, is not slow.
func TestWaitsForTheNodeDontCount(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	w := start(t, Config{QueuedBytes: 8 << 20}, map[int16]rpc.Handler{zeroKey: func(*rpc.Request) *rpc.Pending {
		close(entered)
		<-leave
		return nil
	}})
	w.dial().send(sized(zeroKey, 200_000))
	<-entered
	if all := w.sightings(w.budget); len(all) > 0 {
		t.Errorf("sighted in a handler: %v", all)
	}
	close(leave)
	for key, want := range map[kmsg.Key]bool{
		kmsg.Produce: false, kmsg.OffsetCommit: false, kmsg.EndTxn: false, kmsg.CreateTopics: false,
		kmsg.Fetch: true, kmsg.ShareFetch: true, kmsg.JoinGroup: true, kmsg.SyncGroup: true,
	} {
		blocker := &slot{req: rpc.Request{Key: int16(key)}}
		for _, c := range []*conn{{head: blocker}, {head: new(slot), holding: blocker}} {
			if c.blockedByClient() != want {
				t.Errorf("behind %s, the client counts as the cause: %v", key.Name(), !want)
			}
		}
	}
}

// The watch must see every byte, also those of an incomplete TLS record.
func TestSlowBytesAreSeen(t *testing.T) {
	eachProtocol(t, Config{QueuedBytes: 8 << 20}, stallHandlers, func(t *testing.T, w secured) {
		c, request := w.connect(), sized(zeroKey, 200_000)
		moved := func() int64 {
			for _, s := range w.sightings(w.budget) {
				return s.moved
			}
			return 0
		}
		c.send(request[:100_000])
		wait.Until(t, "it is read", func() bool { return w.Metrics(w.protocol).BytesIn.Load() >= 100_000 && moved() > 0 })
		before, socket := moved(), c.Conn
		if secure, ok := socket.(*tls.Conn); ok {
			socket = secure.NetConn()
		}
		if _, err := socket.Write([]byte{23, 3, 3, 1, 0, 0}); err != nil { // begins a record
			t.Fatal(err)
		}
		wait.Until(t, "the bytes are counted", func() bool { return moved() >= before+6 })
	})
}

// Clients on a slow link have as many bytes under way as the budget holds beside its reserve.
func TestRequestsGrowWithTheBudget(t *testing.T) {
	incomplete := sized(zeroKey, 1_000_000)[:300_000]
	for _, size := range []int64{8 << 20, 32 << 20, 64 << 20} {
		l := Listener{Name: "PLAINTEXT", Host: "127.0.0.1", Table: table(stallHandlers)}
		w := start(t, Config{QueuedBytes: size, Listeners: []Listener{l}, lookEvery: time.Hour}, nil)
		for range 70 {
			go w.dial().Write(incomplete) // the end of the test ends it
		}
		wait.Until(t, "the budget is in use", func() bool {
			used, _, _ := w.RequestMemory(false)
			return used >= size-size/reserveFraction
		})
	}
}
