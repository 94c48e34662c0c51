package zkclient

import (
	"crypto/tls"
	"encoding/binary"
	"log/slog"
	"maps"
	"net"
	"path"
	"slices"
	"sync"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server speaks enough of ZooKeeper's protocol for the client. Set its fields before start.
type server struct {
	nodes map[string]string // by path; the ancestors exist too
	tls   *tls.Config
	// answer may replace the error code and the body of a response. It runs without the lock.
	answer func(r request) (code int32, body []byte, ok bool)

	listener net.Listener
	mu       sync.Mutex
	conns    []net.Conn
	requests []request
}

type request struct {
	opcode int32
	path   string // or the token of a login
	body   []byte
}

const (
	codeNoNode = -101
	codeNoAuth = -102
)

// encode returns int32s, int64s, bools, strings and raw bytes in ZooKeeper's format.
func encode(values ...any) (b []byte) {
	for _, v := range values {
		switch v := v.(type) {
		case int:
			b = binary.BigEndian.AppendUint32(b, uint32(v))
		case string:
			b = append(append(b, encode(len(v))...), v...)
		default:
			b, _ = binary.Append(b, binary.BigEndian, v)
		}
	}
	return b
}

// start returns a client of the server. chroot follows the address in zookeeper.connect.
func (s *server) start(t *testing.T, chroot string, properties ...string) *Client {
	t.Helper()
	var err error
	if s.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := s.listener.Accept()
			if err != nil {
				return
			}
			s.mu.Lock()
			s.conns = append(s.conns, conn)
			s.mu.Unlock()
			wg.Go(func() { s.serve(conn) })
		}
	})
	t.Cleanup(func() { s.listener.Close(); s.hangUp(); wg.Wait() })
	return clientOf(t, append([]string{"zookeeper.connect", s.listener.Addr().String() + chroot}, properties...)...)
}

func propertiesOf(pairs ...string) map[string]string {
	m := map[string]string{}
	for pair := range slices.Chunk(pairs, 2) {
		m[pair[0]] = pair[1]
	}
	return m
}

func clientOf(t *testing.T, properties ...string) *Client {
	t.Helper()
	o, err := OptionsOf(propertiesOf(append([]string{"zookeeper.session.timeout.ms", "600000"}, properties...)...))
	if err != nil {
		t.Fatal(err)
	}
	c := New(o, slog.New(slog.DiscardHandler))
	t.Cleanup(c.Close)
	return c
}

func (s *server) hangUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.conns {
		conn.Close()
	}
}

// seen returns the requests so far with an opcode.
func (s *server) seen(opcode int32) []request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.requests), func(r request) bool { return r.opcode != opcode })
}

func (s *server) serve(conn net.Conn) {
	defer conn.Close()
	if s.tls != nil {
		conn = tls.Server(conn, s.tls)
	}
	frame, err := readFrame(conn, maxHandshake)
	if err != nil {
		return
	}
	conn.Write(encode(string(encode(0, frame[16:20], int64(7), "password"))))
	for {
		if frame, err = readFrame(conn, maxRequest); err != nil {
			return
		}
		f := fields{rest: frame[4:]}
		xid, r := f.number(), request{opcode: f.number(), body: f.rest}
		r.path = string(f.bytes())
		s.mu.Lock()
		s.requests = append(s.requests, r)
		s.mu.Unlock()
		code, body := s.respond(r)
		conn.Write(encode(string(encode(xid, int64(1), code, body))))
	}
}

func (s *server) respond(r request) (code int32, body []byte) {
	if s.answer != nil {
		if code, body, ok := s.answer(r); ok {
			return code, body
		}
	}
	data, exists := s.nodes[r.path]
	children := map[string]bool{}
	for p := range s.nodes {
		for ; p != "/"; p = path.Dir(p) {
			if path.Dir(p) == r.path {
				children[path.Base(p)] = true
			}
		}
	}
	// The zxid of the last change is 9, that of the children 7, and the version is 3.
	stat := encode(int64(1), int64(9), int64(0), int64(0), 3, 0, 0, int64(0), len(data), len(children), int64(7))
	switch {
	case r.opcode == opSync:
		return 0, encode(r.path)
	case r.opcode != opExists && r.opcode != opGetData && r.opcode != opGetChildren:
		return 0, nil
	case !exists && len(children) == 0 && r.path != "/":
		return codeNoNode, nil
	case r.opcode == opGetData:
		body = encode(data)
	case r.opcode == opGetChildren:
		body = encode(len(children))
		for name := range maps.Keys(children) {
			body = append(body, encode(name)...)
		}
	}
	return 0, append(body, stat...)
}
