package observe

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe/jolokia"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// The limits are guesses that leave room for several scrapers and probes. While other requests
// wait, a client loses its connection if it takes more than 2 s to send or read the next 32 KB.
const (
	maxConnections = 128
	maxWorking     = 4 // requests that read the state of all partitions
	maxHeaderBytes = 16 << 10
	readTime       = 10 * time.Second // for the TLS handshake, and for a request
	queueTime      = 10 * time.Second
	writeTime      = 30 * time.Second
	idleTime       = 2 * time.Minute
)

// Options configures a Server. Its functions are called concurrently.
type Options struct {
	config.HTTP
	Log *slog.Logger
	// MaxConnections is the number of file descriptors for connections. 0 means 128.
	MaxConnections int
	// Keeper renews the certificates, under Name or else "http". Without it, the server does.
	Keeper *tlsconf.Keeper
	Name   string

	// Probes are cheap and need no password. Checks may be expensive and need one. The keys are
	// paths.
	Probes, Checks map[string]Check
	// Metrics writes all metrics.
	Metrics func(context.Context, *Writer)
	// Scrape, if not nil, serves the metrics instead.
	Scrape http.HandlerFunc
	// Jolokia makes the MBeans among the metrics available below /jolokia.
	Jolokia bool
	// Hosts returns the names that a listener without users answers to, besides IP addresses,
	// localhost and the machine's name. It may be nil.
	Hosts func() []string
	// Site is the console, or nil. An open listener doesn't serve it.
	Site Site
	// Agent, if not nil, answers all requests instead, and checks their logins.
	Agent http.Handler
}

// Site answers all requests for some paths.
type Site interface {
	Owns(path string) bool
	// Serve returns false, without an answer, if the request needs a password and isn't admitted.
	Serve(w http.ResponseWriter, r *http.Request, admitted bool) (answered bool)
}

// Check answers a request. The answer is sent as JSON, with status 200 for yes and 503 for no.
// An error means that the parameters are wrong.
type Check func(context.Context, url.Values) (answer any, yes bool, err error)

// Server is a running HTTP listener.
type Server struct {
	opts    Options
	addr    string
	http    *http.Server
	agent   *jolokia.Agent
	working chan struct{} // one element for each expensive request in progress
	queued  atomic.Int64  // requests that wait for room in working
	running sync.WaitGroup
	// stopRenewal is nil unless the server renews its certificates itself.
	stopRenewal context.CancelFunc

	mu sync.Mutex
	// waiting and active contain the connections without and with a request, oldest first.
	waiting, active []net.Conn
}

// Listen binds the port and starts serving. An error includes the fix.
func Listen(o Options) (*Server, error) {
	var stores *stores
	if o.TLS {
		var err error
		if stores, err = openStores(o); err != nil {
			return nil, err
		}
		metrics := o.Metrics
		o.Metrics = func(ctx context.Context, w *Writer) {
			metrics(ctx, w)
			stores.writeExpiry(w)
		}
	}
	l, err := net.Listen(config.ListenNetwork(o.Host, os.Getenv), net.JoinHostPort(o.Host, strconv.Itoa(o.Port)))
	if err != nil {
		if o.TLS {
			stores.keeper.Close(stores.name)
		}
		return nil, fmt.Errorf("%w; choose a free port and an address of this machine", err)
	}
	if !o.TLS {
		return serve(o, l), nil
	}
	s := serve(o, tls.NewListener(l, &tls.Config{GetConfigForClient: stores.configFor}))
	if stores.own {
		var ctx context.Context
		ctx, s.stopRenewal = context.WithCancel(context.Background())
		s.running.Go(func() { stores.renew(ctx) })
	}
	return s, nil
}

func serve(o Options, l net.Listener) *Server {
	s := &Server{opts: o, addr: l.Addr().String(), agent: newAgent(o.Metrics), working: make(chan struct{}, maxWorking)}
	s.http = &http.Server{
		Handler: http.HandlerFunc(s.handle), ConnState: s.track, MaxHeaderBytes: maxHeaderBytes,
		ReadTimeout: readTime, WriteTimeout: writeTime, IdleTimeout: idleTime,
		ErrorLog: slog.NewLogLogger(o.Log.Handler(), slog.LevelDebug), // strangers must not fill the log
	}
	s.running.Go(func() {
		if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			o.Log.Error("the HTTP listener has failed", "error", err)
		}
	})
	return s
}

// Addr returns the address that the server is bound to.
func (s *Server) Addr() string { return s.addr }

// Close closes the port and all connections, and waits for the requests in progress.
func (s *Server) Close() error {
	s.mu.Lock()
	open := slices.Concat(s.waiting, s.active)
	s.mu.Unlock()
	for _, c := range open {
		drop(c)
	}
	if s.stopRenewal != nil {
		s.stopRenewal()
	}
	err := s.http.Close()
	s.running.Wait()
	return err
}

// track enforces MaxConnections by closing the oldest connection. If it refused the newest one,
// silent clients could make a liveness probe fail, and so get the node killed.
func (s *Server) track(c net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	same := func(o net.Conn) bool { return o == c }
	s.waiting, s.active = slices.DeleteFunc(s.waiting, same), slices.DeleteFunc(s.active, same)
	switch state {
	case http.StateNew:
		s.running.Add(1)
		if len(s.waiting)+len(s.active) >= cmp.Or(s.opts.MaxConnections, maxConnections) {
			from := &s.waiting
			if len(s.active) > len(s.waiting) {
				from = &s.active
			}
			drop((*from)[0])
			*from = slices.Delete(*from, 0, 1)
		}
		s.waiting = append(s.waiting, c)
	case http.StateIdle:
		s.waiting = append(s.waiting, c)
	case http.StateActive:
		s.active = append(s.active, c)
	case http.StateClosed:
		s.running.Done()
	}
}

// drop closes a connection without waiting for TLS to send its last record.
func drop(c net.Conn) {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	_ = c.Close() // only fails if it is closed already
}
