package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// waits is a handler that responds when the test allows it to. A request's body is its name, which
// the response repeats, followed by "!" if the deadline passed first.
type waits struct {
	mu        sync.Mutex
	pending   map[string]*rpc.Pending
	abandoned map[string]bool
	deadline  time.Duration
}

func newWaits() *waits {
	return &waits{pending: map[string]*rpc.Pending{}, abandoned: map[string]bool{}}
}

func (w *waits) handle(r *rpc.Request) *rpc.Pending {
	name := string(r.Body)
	r.Response.Buf = append(r.Response.Buf, "forgotten"...)
	p := &rpc.Pending{}
	if w.deadline > 0 {
		p.Deadline = r.Received.Add(w.deadline)
	}
	p.Finish = func(r *rpc.Request, expired bool) {
		r.Response.Buf = append(r.Response.Buf, name...)
		if r.Now.Before(r.Received) || (expired && r.Now.Before(p.Deadline)) {
			r.Response.Buf = append(r.Response.Buf, " at the wrong time"...)
		}
		if expired {
			r.Response.Buf = append(r.Response.Buf, '!')
		}
	}
	p.Abandon = func() {
		w.mu.Lock()
		w.abandoned[name] = true
		w.mu.Unlock()
	}
	w.mu.Lock()
	w.pending[name] = p
	w.mu.Unlock()
	return p
}

func (w *waits) seen(name string) *rpc.Pending {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pending[name]
}

func (w *waits) complete(t *testing.T, name string) {
	t.Helper()
	wait.Until(t, "request "+name+" is handled", func() bool { return w.seen(name) != nil })
	w.seen(name).Complete()
}

func (w *waits) gone(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.abandoned[name]
}

func TestAnswersInOrder(t *testing.T) {
	ws := newWaits()
	w := start(t, Config{}, map[int16]rpc.Handler{waitKey: ws.handle})
	c := w.dial()
	c.send(frame(echoKey, 0, 1, false, []byte("one")), frame(waitKey, 0, 2, false, []byte("two")), frame(echoKey, 0, 3, false, []byte("three")),
		frame(waitKey, 0, 4, false, []byte("four")), frame(echoKey, 0, 5, false, []byte("five")))
	c.expect(1, "one")
	ws.complete(t, "four") // later responses must not overtake it
	ws.complete(t, "two")
	c.expect(2, "two")
	c.expect(3, "three")
	c.expect(4, "four")
	c.expect(5, "five")
	c.send(frame(echoKey, 0, 6, false, []byte("six")))
	c.expect(6, "six")
}

func TestDeadline(t *testing.T) {
	ws, distant := newWaits(), newWaits()
	ws.deadline, distant.deadline = 30*time.Millisecond, time.Hour
	w := start(t, Config{}, map[int16]rpc.Handler{waitKey: ws.handle, zeroKey: distant.handle})
	c := w.dial()
	begun := time.Now()
	c.send(frame(waitKey, 0, 1, false, []byte("a")), frame(waitKey, 0, 2, false, []byte("b")))
	c.expect(1, "a!")
	c.expect(2, "b!")
	if d := time.Since(begun); d < 30*time.Millisecond {
		t.Errorf("expired after %v", d)
	}
	c.send(frame(zeroKey, 0, 3, false, []byte("c")))
	distant.complete(t, "c")
	c.expect(3, "c")
	ws.seen("a").Complete() // too late, and harmless
	c.send(frame(echoKey, 0, 4, false, nil))
	c.expect(4, "")
}

// TestOrderUnderLoad sends many kinds of requests on many connections while other goroutines
// complete the responses in random order. Each connection should still receive its responses in the
// order of its requests.
func TestOrderUnderLoad(t *testing.T) {
	var mu sync.Mutex
	var open []*rpc.Pending
	late := func(r *rpc.Request) *rpc.Pending {
		n := binary.BigEndian.Uint32(r.Body)
		p := &rpc.Pending{Finish: func(r *rpc.Request, expired bool) { r.Response.Buf = binary.BigEndian.AppendUint32(r.Response.Buf, n) }}
		switch {
		case n%7 == 0:
			p.Complete() // before it is returned
		case n%5 == 0:
			p.Deadline = r.Received.Add(time.Millisecond)
		default:
			mu.Lock()
			open = append(open, p)
			mu.Unlock()
		}
		return p
	}
	w := start(t, Config{MaxInFlight: 16}, map[int16]rpc.Handler{waitKey: late})
	stop := make(chan struct{})
	var helpers sync.WaitGroup
	for i := range 2 {
		helpers.Go(func() {
			r := rand.New(rand.NewPCG(uint64(i), 1))
			for {
				mu.Lock()
				var p *rpc.Pending
				if n := len(open); n > 0 {
					k := r.IntN(n)
					p, open[k] = open[k], open[n-1]
					open = open[:n-1]
				}
				mu.Unlock()
				if p != nil {
					p.Complete()
					continue
				}
				select {
				case <-stop:
					return
				default:
					pauseBriefly()
				}
			}
		})
	}
	var clients sync.WaitGroup
	const each = 2000
	for i := range 8 {
		c := w.dial()
		clients.Go(func() {
			r := rand.New(rand.NewPCG(uint64(i), 2))
			for n := int32(0); n < each; {
				var b []byte
				for range 1 + r.IntN(40) {
					n++
					if n > each {
						break
					}
					key := int16(echoKey)
					if r.IntN(2) == 0 {
						key = waitKey
					}
					b = append(b, frame(key, 0, n, false, binary.BigEndian.AppendUint32(nil, uint32(n)))...)
				}
				// Send the frames in pieces, cut at random positions.
				for len(b) > 0 {
					k := min(1+r.IntN(300), len(b))
					if _, err := c.Write(b[:k]); err != nil {
						t.Error(err)
						return
					}
					b = b[k:]
				}
			}
		})
		clients.Go(func() {
			var b [12]byte
			for n := int32(1); n <= each; n++ {
				if _, err := io.ReadFull(c, b[:]); err != nil {
					t.Errorf("answer %d: %v", n, err)
					return
				}
				if id, body := int32(binary.BigEndian.Uint32(b[4:])), int32(binary.BigEndian.Uint32(b[8:])); id != n || body != n {
					t.Errorf("answer %d has id %d and body %d", n, id, body)
					return
				}
			}
		})
	}
	clients.Wait()
	close(stop)
	helpers.Wait()
}

// TestMaxInFlight verifies that the server stops reading when MaxInFlight requests are outstanding
// and continues after the next response.
func TestMaxInFlight(t *testing.T) {
	ws := newWaits()
	w := start(t, Config{MaxInFlight: 2}, map[int16]rpc.Handler{waitKey: ws.handle})
	c := w.dial()
	for i, n := range []string{"a", "b", "c", "d"} {
		c.send(frame(waitKey, 0, int32(i), false, []byte(n)))
	}
	wait.Until(t, "two are handled", func() bool { return ws.seen("b") != nil })
	if ws.seen("c") != nil {
		t.Error("a third one is handled")
	}
	ws.complete(t, "a")
	c.expect(0, "a")
	wait.Until(t, "the third is handled", func() bool { return ws.seen("c") != nil })
	if ws.seen("d") != nil {
		t.Error("a fourth one is handled")
	}
	ws.complete(t, "b")
	ws.complete(t, "c")
	ws.complete(t, "d")
	c.expect(1, "b")
	c.expect(2, "c")
	c.expect(3, "d")
}

func TestAbandonedWhenTheClientGoes(t *testing.T) {
	ws := newWaits()
	w := start(t, Config{}, map[int16]rpc.Handler{waitKey: ws.handle})
	c := w.dial()
	c.send(frame(waitKey, 0, 1, false, []byte("a")))
	wait.Until(t, "handled", func() bool { return ws.seen("a") != nil })
	c.Close()
	wait.Until(t, "abandoned", func() bool { return ws.gone("a") })
	ws.seen("a").Complete() // the connection is already closed
	wait.Until(t, "gone", func() bool { return w.Metrics("PLAINTEXT").Connections.Load() == 0 })
}

func TestNoneCloseAndFail(t *testing.T) {
	ws := newWaits()
	special := func(r *rpc.Request) *rpc.Pending {
		switch string(r.Body) {
		case "none":
			r.Response.None = true
		case "close":
			r.Response.Buf = append(r.Response.Buf, "bye"...)
			r.Response.Close = true
		case "none and close":
			r.Response.None, r.Response.Close = true, true
		case "fail":
			r.Response.Buf = append(r.Response.Buf, "half an answer"...)
			r.Response.Fail = errors.New("I cannot read this")
		}
		return nil
	}
	w := start(t, Config{}, map[int16]rpc.Handler{zeroKey: special, waitKey: ws.handle})
	for _, waiting := range []bool{false, true} {
		f := func(what, answer string) {
			t.Helper()
			c := w.dial()
			name := fmt.Sprint(what, waiting)
			if waiting {
				c.send(frame(waitKey, 0, 1, false, []byte(name)))
			}
			c.send(frame(zeroKey, 0, 2, false, []byte("none")), frame(zeroKey, 0, 3, false, []byte(what)), frame(echoKey, 0, 4, false, []byte("more")))
			if waiting {
				ws.complete(t, name)
				c.expect(1, name)
			}
			if answer != "" {
				c.expect(3, answer)
			}
			if what == "none" {
				c.expect(4, "more")
				return
			}
			c.closed()
		}
		f("none", "")
		f("close", "bye")
		f("none and close", "")
		f("fail", "")
		if !strings.Contains(w.log.String(), "I cannot read this") {
			t.Error("the failure is not logged")
		}
	}
}

// TestThrottle verifies that the response to a throttled client is sent immediately and that the
// client's next requests have to wait.
func TestThrottle(t *testing.T) {
	throttled := func(d time.Duration) *client {
		slow := func(r *rpc.Request) *rpc.Pending {
			r.Response.Throttle = d
			return nil
		}
		return start(t, Config{}, map[int16]rpc.Handler{zeroKey: slow}).dial()
	}
	c := throttled(time.Hour)
	c.send(frame(zeroKey, 0, 1, false, nil))
	c.expect(1, "")

	const mute = 100 * time.Millisecond
	c = throttled(mute)
	begun := time.Now()
	c.send(frame(zeroKey, 0, 1, false, nil), frame(echoKey, 0, 2, false, nil))
	c.expect(1, "")
	c.expect(2, "")
	if d := time.Since(begun); d < mute {
		t.Errorf("the next was answered after %v", d)
	}
}

// osFile is a range of a real file.
type osFile struct {
	*os.File
	off      int64
	n        int
	noFd     bool
	released *atomic.Int64
}

func (f *osFile) Len() int { return f.n }

func (f *osFile) Fd() (uintptr, int64, bool) { return f.File.Fd(), f.off, !f.noFd }

func (f *osFile) ReadAt(p []byte, off int64) (int, error) {
	return io.NewSectionReader(f.File, f.off, int64(f.n)).ReadAt(p, off)
}

func (f *osFile) Release() { f.released.Add(1) }

// TestFiles verifies that responses contain file ranges in the right positions. It uses small and
// large ranges, with and without a descriptor, in immediate and in delayed responses, while all
// connections share the descriptor.
func TestFiles(t *testing.T) {
	content := make([]byte, 3<<20)
	r := rand.New(rand.NewPCG(1, 1))
	for i := range content {
		content[i] = byte(r.Uint32())
	}
	name := filepath.Join(t.TempDir(), "segment")
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var made, released atomic.Int64
	// The request's body lists ranges with offset and size. The response has a "<" before each
	// range and a ">" at the end.
	build := func(r *rpc.Request, ranges []byte) {
		for ; len(ranges) >= 8; ranges = ranges[8:] {
			off, n := int64(binary.BigEndian.Uint32(ranges)), int(binary.BigEndian.Uint32(ranges[4:]))
			r.Response.Buf = append(r.Response.Buf, '<')
			made.Add(1)
			r.Response.AppendSource(&osFile{file, off, n, off%3 == 0, &released})
		}
		r.Response.Buf = append(r.Response.Buf, '>')
	}
	w := start(t, Config{}, map[int16]rpc.Handler{
		fileKey: func(r *rpc.Request) *rpc.Pending { build(r, r.Body); return nil },
		waitKey: func(r *rpc.Request) *rpc.Pending {
			ranges := bytes.Clone(r.Body)
			return &rpc.Pending{Deadline: r.Received, Finish: func(r *rpc.Request, _ bool) { build(r, ranges) }}
		},
	})
	var clients sync.WaitGroup
	for i := range 4 {
		c := w.dial()
		clients.Go(func() {
			r := rand.New(rand.NewPCG(uint64(i), 1))
			for id := range int32(60) {
				var ranges, want []byte
				for range r.IntN(5) {
					n := []int{0, 1, 100, 8 << 10, copyRange - 1, copyRange, 100_000, 1 << 20}[r.IntN(8)]
					off := r.IntN(len(content) - n)
					ranges = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(ranges, uint32(off)), uint32(n))
					want = append(append(want, '<'), content[off:off+n]...)
				}
				want = append(want, '>')
				key := int16(fileKey)
				if r.IntN(2) == 0 {
					key = waitKey
				}
				if _, err := c.Write(frame(key, 0, id, false, ranges)); err != nil {
					t.Error(err)
					return
				}
				head := make([]byte, 8)
				if _, err := io.ReadFull(c, head); err != nil {
					t.Error(err)
					return
				}
				got := make([]byte, binary.BigEndian.Uint32(head)-4)
				if _, err := io.ReadFull(c, got); err != nil {
					t.Error(err)
					return
				}
				if !bytes.Equal(got, want) {
					t.Errorf("answer of %d bytes differs, want %d", len(got), len(want))
					return
				}
			}
		})
	}
	clients.Wait()
	wait.Equal(t, made.Load(), released.Load) // a range is released after it was sent
	wait.Until(t, "counted", func() bool { return w.Metrics("PLAINTEXT").FileBytesOut.Load() > 0 || !canRaw })
}

// TestFileCutShort truncates a file while it is being sent. The response can no longer have the
// announced size, so the connection should be closed. Nothing should be sent in place of the
// missing bytes.
func TestFileCutShort(t *testing.T) {
	for _, noFd := range []bool{false, true} {
		for _, size := range []int{1000, 1 << 20} {
			name := filepath.Join(t.TempDir(), "segment")
			if err := os.WriteFile(name, bytes.Repeat([]byte{7}, size/2), 0o600); err != nil {
				t.Fatal(err)
			}
			file, err := os.Open(name)
			if err != nil {
				t.Fatal(err)
			}
			var released atomic.Int64
			w := start(t, Config{}, map[int16]rpc.Handler{fileKey: func(r *rpc.Request) *rpc.Pending {
				r.Response.AppendSource(&osFile{file, 0, size, noFd, &released})
				r.Response.AppendSource(&osFile{file, 0, 10, noFd, &released})
				return nil
			}})
			c := w.dial()
			c.send(frame(fileKey, 0, 1, false, nil))
			got, err := io.ReadAll(c)
			if err != nil && !strings.Contains(err.Error(), "reset") {
				t.Error(err)
			}
			if len(got) > 8+size/2 {
				t.Errorf("%d bytes came", len(got))
			}
			wait.Until(t, "released", func() bool { return released.Load() == 2 })
			wait.Until(t, "logged", func() bool { return strings.Contains(w.log.String(), "middle of a response") })
			file.Close()
		}
	}
}

// TestSlowReader verifies that the server stops reading from a client that doesn't read, and only
// keeps a small part of its responses in memory.
func TestSlowReader(t *testing.T) {
	big := bytes.Repeat([]byte("x"), 100_000)
	var handled atomic.Int64
	w := start(t, Config{SendBuffer: 64 << 10, IdleTime: 400 * time.Millisecond}, map[int16]rpc.Handler{zeroKey: func(r *rpc.Request) *rpc.Pending {
		handled.Add(1)
		r.Response.Buf = append(r.Response.Buf, big...)
		return nil
	}})
	c := w.dial()
	if err := c.Conn.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	go func() {
		for i := int32(0); ; i++ {
			if _, err := c.Write(frame(zeroKey, 0, i, false, nil)); err != nil {
				return
			}
		}
	}()
	m := w.Metrics("PLAINTEXT")
	wait.Until(t, "the connection is given up", func() bool { return m.ExpiredIdle.Load() == 1 && m.Connections.Load() == 0 })
	if n := handled.Load(); n > 200 {
		t.Errorf("%d requests were handled for a client that read nothing", n)
	}
}

// TestIdle verifies that a client that only sends an occasional byte counts as idle and that one
// that completes requests doesn't.
func TestIdle(t *testing.T) {
	f := func(sent []byte, idle bool) {
		t.Helper()
		w := start(t, Config{IdleTime: time.Hour}, nil)
		c, m := w.dial(), w.Metrics("PLAINTEXT")
		var accepted *conn
		wait.Until(t, "the connection", func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			for accepted = range w.conns {
			}
			return accepted != nil
		})
		accepted.active.Add(-int64(time.Hour)) // instead of waiting for an hour
		for i := range sent {
			c.send(sent[i : i+1])
			wait.Equal(t, int64(i+1), m.BytesIn.Load)
		}
		if expired := (*idleWatch)(accepted).due(time.Now()).IsZero(); expired != idle {
			t.Fatalf("after %d bytes: expired is %v", len(sent), expired)
		}
		if idle {
			c.closed()
			wait.Equal(t, 1, m.ExpiredIdle.Load)
		} else {
			c.expect(1, "still here")
			c.ping()
		}
	}
	request := frame(echoKey, 0, 1, false, []byte("still here"))
	f(request[:len(request)-1], true)
	f(request, false)
}

// TestSilentClient verifies that the server looks for idle connections by itself.
func TestSilentClient(t *testing.T) {
	w := start(t, Config{IdleTime: 10 * time.Millisecond}, nil)
	w.dial().closed()
	wait.Equal(t, 1, w.Metrics("PLAINTEXT").ExpiredIdle.Load)
}

func TestGracefulStop(t *testing.T) {
	ws := newWaits()
	w := start(t, Config{}, map[int16]rpc.Handler{waitKey: ws.handle})
	idle, c, stuck := w.dial(), w.dial(), w.dial()
	idle.send(frame(echoKey, 0, 1, false, nil))
	idle.expect(1, "")
	c.send(frame(waitKey, 0, 1, false, []byte("a")))
	stuck.send(frame(waitKey, 0, 1, false, []byte("stuck")))
	wait.Until(t, "handled", func() bool { return ws.seen("a") != nil && ws.seen("stuck") != nil })
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- w.Stop(ctx) }()
	idle.closed()
	a, _ := w.Addr("PLAINTEXT")
	wait.Until(t, "nobody is accepted", func() bool {
		nc, err := net.Dial("tcp", a.String())
		if err == nil {
			nc.Close()
		}
		return err != nil
	})
	ws.complete(t, "a")
	c.expect(1, "a")
	c.closed()
	select {
	case <-done:
		t.Fatal("stopped with a request in flight")
	default:
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	stuck.closed()
	if !ws.gone("stuck") {
		t.Error("not abandoned")
	}
	if err := w.Stop(context.Background()); err != nil {
		t.Error(err)
	}
}

func TestPerIP(t *testing.T) {
	w := start(t, Config{Limits: Limits{PerIP: 2}}, nil)
	ask := func(c *client) { c.t.Helper(); c.send(frame(echoKey, 0, 1, false, nil)); c.expect(1, "") }
	a, b := w.dial(), w.dial()
	ask(a)
	ask(b)
	w.dial().closed()
	if n := w.Metrics("PLAINTEXT").Rejected.Load(); n != 1 {
		t.Errorf("%d rejected", n)
	}
	a.Close()
	wait.Until(t, "gone", func() bool { return w.Metrics("PLAINTEXT").Connections.Load() == 1 })
	ask(w.dial())
	w.SetLimits(Limits{PerIP: -1, PerIPOverride: map[string]int{"127.0.0.1": 3}})
	ask(w.dial())
	w.dial().closed()
	w.SetLimits(Limits{PerIP: -1, PerIPOverride: map[string]int{"10.1.1.1": 3}})
	w.dial().closed()
}

// TestMaxConnections verifies that when max.connections is reached, new connections wait until
// another one is closed. A connection to a protected listener should replace the longest idle one.
func TestMaxConnections(t *testing.T) {
	w := start(t, Config{
		Limits:    Limits{Connections: 2},
		Listeners: []Listener{{Name: "CLIENTS", Host: "127.0.0.1"}, {Name: "BROKERS", Host: "127.0.0.1", Protected: true}},
	}, nil)
	ask := func(c *client) { c.t.Helper(); c.send(frame(echoKey, 0, 1, false, nil)); c.expect(1, "") }
	oldest, second := w.dialTo("CLIENTS"), w.dialTo("CLIENTS")
	ask(oldest)
	ask(second)
	wait.Until(t, "time passes", func() bool { ask(second); return w.youngest() > w.eldest() })
	waiting := w.dialTo("CLIENTS")
	waiting.send(frame(echoKey, 0, 9, false, nil))
	protected := w.dialTo("BROKERS")
	ask(protected)
	oldest.closed()
	ask(second)
	second.Close()
	protected.Close()
	waiting.expect(9, "")
}

func (w *world) activity() (least, most int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.conns {
		a := c.active.Load()
		if least == 0 || a < least {
			least = a
		}
		most = max(most, a)
	}
	return least, most
}

func (w *world) eldest() int64 { a, _ := w.activity(); return a }

func (w *world) youngest() int64 { _, b := w.activity(); return b }

// TestListenerLimits checks the limits of a single listener in combination with those for all
// listeners. Limits can be changed at any time.
func TestListenerLimits(t *testing.T) {
	w := start(t, Config{
		Limits:    Limits{Listeners: map[string]ListenerLimits{"FEW": {Connections: 1}}},
		Listeners: []Listener{{Name: "MANY", Host: "127.0.0.1"}, {Name: "FEW", Host: "127.0.0.1"}},
	}, nil)
	ask := func(c *client) { c.t.Helper(); c.send(frame(echoKey, 0, 1, false, nil)); c.expect(1, "") }
	ask(w.dialTo("FEW"))
	waiting := w.dialTo("FEW")
	waiting.send(frame(echoKey, 0, 9, false, nil))
	ask(w.dialTo("MANY"))
	ask(w.dialTo("MANY"))
	if n := w.Metrics("FEW").Connections.Load(); n != 1 {
		t.Errorf("%d connections", n)
	}
	w.SetLimits(Limits{Listeners: map[string]ListenerLimits{"FEW": {CreationRate: 20}}})
	waiting.expect(9, "")
}

// TestAddAndRemoveListener adds and removes a listener while others are serving. The connections of
// the removed listener should finish their requests and then be closed.
func TestAddAndRemoveListener(t *testing.T) {
	w := start(t, Config{Listeners: []Listener{{Name: "STAYS", Host: "127.0.0.1"}}}, nil)
	ask := func(c *client) { c.t.Helper(); c.send(frame(echoKey, 0, 1, false, nil)); c.expect(1, "") }
	stays := w.dialTo("STAYS")
	ask(stays)
	more := Listener{Name: "MORE", Host: "127.0.0.1", Table: table(nil)}
	for range 3 {
		if err := w.Add(t.Context(), more); err != nil {
			t.Fatal(err)
		}
		if err := w.Add(t.Context(), more); err == nil {
			t.Fatal("the same listener twice")
		}
		a, _ := w.Addr("MORE")
		if err := w.Add(t.Context(), Listener{Name: "TAKEN", Host: "127.0.0.1", Port: int(a.Port()), Table: table(nil)}); err == nil {
			t.Fatal("the same port twice")
		}
		c := w.dialTo("MORE")
		ask(c)
		if err := w.Remove("MORE"); err != nil {
			t.Fatal(err)
		}
		c.closed()
		if _, err := net.Dial("tcp", a.String()); err == nil {
			t.Fatal("the removed listener still accepts")
		}
		if w.Metrics("MORE") != nil {
			t.Fatal("the removed listener is still known")
		}
	}
	if err := w.Remove("MORE"); err == nil {
		t.Error("removed twice")
	}
	ask(stays)
}

func TestPortInUse(t *testing.T) {
	w := start(t, Config{}, nil)
	a, _ := w.Addr("PLAINTEXT")
	s, err := New(Config{Listeners: []Listener{{Name: "FREE", Host: "127.0.0.1", Table: table(nil)}, {Name: "CLIENTS", Host: "127.0.0.1", Port: int(a.Port()), Table: table(nil)}}}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	err = s.Listen(context.Background())
	if err == nil || !strings.Contains(err.Error(), "listener CLIENTS: address "+a.String()+" is in use") {
		t.Errorf("%v", err)
	}
	if _, ok := s.Addr("FREE"); ok {
		t.Error("the other listener is still bound")
	}
	if err := s.Stop(context.Background()); err != nil {
		t.Error(err)
	}
}

// TestFrameSizes sends frames of all sizes, cut at random positions, to a server with little memory
// for requests. Every body should arrive complete.
func TestFrameSizes(t *testing.T) {
	for _, budget := range []int64{0, 300_000} {
		w := start(t, Config{QueuedBytes: budget, MaxRequestBytes: 12 << 20}, nil)
		var clients sync.WaitGroup
		for i := range 4 {
			c := w.dial()
			clients.Go(func() {
				r := rand.New(rand.NewPCG(uint64(i), 3))
				for id := range int32(60) {
					n := []int{0, 1, 3000, window - 15, window, 60_000, 100_000, inPlace - 11, inPlace, 300_000, 1 << 20, 9 << 20}[r.IntN(11+int(id/59))]
					body := bytes.Repeat([]byte{byte(id), byte(n)}, n/2)
					b := append(frame(echoKey, 0, id, false, body), frame(echoKey, 0, -id, false, []byte("small"))...)
					sent := make(chan struct{})
					go func() {
						defer close(sent)
						for len(b) > 0 {
							k := min(1+r.IntN(200_000), len(b))
							if _, err := c.Write(b[:k]); err != nil {
								t.Error(err)
								return
							}
							b = b[k:]
						}
					}()
					for _, want := range [][]byte{body, []byte("small")} {
						head := make([]byte, 8)
						if _, err := io.ReadFull(c, head); err != nil {
							t.Error(err)
							return
						}
						got := make([]byte, binary.BigEndian.Uint32(head)-4)
						if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
							t.Errorf("%d bytes, want %d; %v", len(got), len(want), err)
							return
						}
					}
					<-sent
				}
			})
		}
		clients.Wait()
		if budget > 0 {
			wait.Until(t, "the budget is whole again", func() bool { return w.budget.left() == budget })
		}
	}
}

// TestBudget makes two clients occupy all memory for requests with half-sent large requests. A
// third client with a large request should wait until one of them has disconnected. Small requests
// should never wait.
func TestBudget(t *testing.T) {
	w := start(t, Config{QueuedBytes: 100_000}, nil)
	half := frame(echoKey, 0, 1, false, make([]byte, 200_000))
	a := w.dial()
	a.send(half[:100_000])
	wait.Until(t, "taken", func() bool { return w.budget.available.Load() < 0 })
	b := w.dial()
	go func() { _, _ = b.Write(half) }()
	c := w.dial()
	c.send(frame(echoKey, 0, 2, false, []byte("small")))
	c.expect(2, "small")
	wait.Until(t, "the second waits", func() bool {
		w.budget.mu.Lock()
		defer w.budget.mu.Unlock()
		return w.budget.waiting.Len() == 1
	})
	a.Close()
	if id, body := b.answer(); id != 1 || len(body) != 200_000 {
		t.Errorf("answer %d of %d bytes", id, len(body))
	}
	wait.Until(t, "the budget is whole again", func() bool { return w.budget.left() == 100_000 })
}

func TestPanicEndsTheConnectionOnly(t *testing.T) {
	w := start(t, Config{}, map[int16]rpc.Handler{zeroKey: func(*rpc.Request) *rpc.Pending { panic("a mistake") }})
	c, other := w.dial(), w.dial()
	c.send(frame(zeroKey, 0, 1, false, nil))
	c.closed()
	other.send(frame(echoKey, 0, 1, false, nil))
	other.expect(1, "")
	if !strings.Contains(w.log.String(), "a mistake") {
		t.Error("not logged")
	}
}

// A wake may set the read deadline just after that read has ended. The deadline then ends a later
// read, although the connection wasn't woken during that read. This should not be mistaken for the
// end of the stream.
func TestLateDeadline(t *testing.T) {
	w := start(t, Config{}, nil)
	c := w.dial()
	c.send(frame(echoKey, 0, 1, false, []byte("a")))
	c.expect(1, "a")
	for i := range int32(50) {
		w.Server.mu.Lock()
		for k := range w.Server.conns {
			if err := k.tcp.SetReadDeadline(longAgo); err != nil {
				t.Error(err)
			}
		}
		w.Server.mu.Unlock()
		c.send(frame(echoKey, 0, i+2, false, []byte("b")))
		c.expect(i+2, "b")
	}
}
