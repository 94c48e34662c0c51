package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/quota/admission/admissionloop"
	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Config configures a Server.
type Config struct {
	Listeners []Listener

	MaxRequestBytes int32         // socket.request.max.bytes; 0 means 100 MB
	QueuedBytes     int64         // queued.max.request.bytes; <= 0 means no limit
	SendBuffer      int           // socket.send.buffer.bytes; <= 0 means the system's default
	ReceiveBuffer   int           // socket.receive.buffer.bytes; <= 0 means the system's default
	Backlog         int           // socket.listen.backlog.size; <= 0 means the system's default
	IdleTime        time.Duration // connections.max.idle.ms; <= 0 means no limit
	Limits          Limits
	QuotaWindow     quota.Window // for the creation rates; zero means Kafka's default
	// BrokerDescriptors and ControllerDescriptors limit the connections of all the broker's and all
	// the controller's listeners, whatever Limits allows. 0 means no limit. See descriptors.go.
	BrokerDescriptors, ControllerDescriptors int
	turnover                                 time.Duration // tests set it; 0 means defaultTurnover
	// silence replaces defaultSilence in tests.
	silence time.Duration
	// lookEvery replaces defaultLookEvery in tests.
	lookEvery time.Duration
	// portable makes tests use no rawSocket, as on other platforms.
	portable bool
	// MaxInFlight is the maximum number of outstanding requests per connection. 0 means 64.
	MaxInFlight int
	// HandshakeTime limits the time from a client's first byte to the end of its TLS handshake and
	// SASL login. 0 means 30 s.
	HandshakeTime time.Duration
	// FailedLoginDelay is connection.failed.authentication.delay.ms.
	FailedLoginDelay time.Duration
	// IsFromNode reports whether a connection comes from another node, and so stays open when its
	// credential is deleted. It may be nil.
	IsFromNode func(c *rpc.Conn, clientID string) bool
	// Requests counts the answered requests and their times. It may be nil.
	Requests *meter.Requests
	// Clients records what each client does. With nil, the server has a table of its own.
	Clients *meter.Clients
	// SlowRequest is the time from which a request is logged. 0 means never. See slow.go.
	SlowRequest time.Duration
	// RequestLog gets every request while RequestLevel is DEBUG or lower. Both may be nil.
	RequestLog   *slog.Logger
	RequestLevel *slog.LevelVar
	// Processors is the gate at which clients take turns under overload. It may be nil.
	Processors *admission.Gate
	// Handshakes is the gate for the computations of TLS handshakes. It may be nil.
	Handshakes *admission.Gate
	// Conversions is the number of conversions at a time for old consumers, and again for old
	// producers. 0 means 1.
	Conversions int
	// WorkBytes has the budgets for decoded requests and for answers. <= 0 means no limit.
	WorkBytes [rpc.Uses]int64
	// MaxMemory is rpc.Conn.MaxMemory.
	MaxMemory int
	// turnGate returns the gate if a turn is needed now. Tests set it.
	turnGate func(now time.Time) *admission.Gate
	// Closed, if not nil, is called after each connection has been closed.
	Closed func(*rpc.Conn)
	// Progress, if not nil, counts the requests of clients.
	Progress *Progress
}

// Listener is one entry of `listeners`.
type Listener struct {
	Name       string // "PLAINTEXT", "CONTROLLER"
	Host       string // "" means all addresses
	Port       int    // 0 lets the system choose a port; see Server.Addr
	Controller bool   // one of controller.listener.names
	// Protected is meant for the inter-broker listener. It accepts connections even when
	// Limits.Connections is reached. For each of them, the server closes a long idle
	// connection of another listener. It has no effect on a broker's only listener.
	Protected bool
	Table     *rpc.Table

	Protocol string // the security protocol, for rpc.Conn
	// Wrap performs the TLS handshake, and returns the principal of the client's certificate or "".
	// It runs on the connection's goroutine. nil means plaintext, which is
	// required for sending files without copying.
	Wrap func(net.Conn) (_ net.Conn, principal string, _ error)
	// SASL lists the mechanisms with which clients must log in. nil means that they don't have to.
	SASL []sasl.Mechanism
	// MaxLoginBytes limits frames before the login (sasl.server.max.receive.size).
	MaxLoginBytes int32
	// HidesRefusal reports whether a failed SASL login resets the connection, instead of getting
	// its response. Clients then try another address. It may be nil.
	HidesRefusal func(*rpc.Request) bool
}

// Limits limits the number of connections. It can be changed while the server is running.
type Limits struct {
	Connections int // max.connections; <= 0 means no limit
	// PerIP is max.connections.per.ip. 0 means no limit. A negative value only allows the addresses
	// in PerIPOverride.
	PerIP int
	// PerIPOverride is max.connections.per.ip.overrides, by address or host name. Host names are
	// only resolved once.
	PerIPOverride map[string]int
	CreationRate  int // max.connection.creation.rate, per second; <= 0 means no limit
	// Listeners contains additional limits for single listeners, by name:
	// listener.name.X.max.connections and so on.
	Listeners map[string]ListenerLimits
}

// ListenerLimits limits the connections of a single listener. Values <= 0 mean no limit.
type ListenerLimits struct {
	Connections  int
	CreationRate int // per second
}

// Server owns listeners and connections.
type Server struct {
	cfg    Config
	log    *slog.Logger
	causes causeLog
	loud   *limiter
	slow   *limiter // for slow requests, which must not silence the other warnings
	wheel  *wheel
	// loginBudget replaces the budget of a listener for connections that haven't logged in.
	loginBudget *budget
	// nodeBudget replaces it for the connections of other brokers.
	nodeBudget *budget
	processors *admissionloop.Processors // may be nil
	// As in Kafka, the broker and the controller apply the limits separately. Otherwise the clients
	// of a combined node could lock out the quorum.
	budget, controllerBudget *budget
	quota, controllerQuota   *connectionQuota
	// brokerListeners is the number of listeners that aren't the controller's.
	brokerListeners atomic.Int32

	work        [rpc.Uses]*budget // see work.go
	conversions conversions
	reports     *admission.Gate // see rpc.Reporter

	refusals    *refusalLog
	slowRequest atomic.Int64 // the current value of Config.SlowRequest

	copiesFiles atomic.Bool // sendfile was unsupported, and that is logged

	nextID    atomic.Int64
	accepting sync.WaitGroup
	serving   sync.WaitGroup
	watching  sync.WaitGroup // see stalls.go

	mu        sync.Mutex // guards the fields below
	listeners []*listener
	conns     map[*conn]struct{}
	state     state
	drained   chan struct{} // closed when the server is stopping and has no connections left

	maintaining sync.WaitGroup // see endMaintenanceLocked
}

type state int

const (
	fresh state = iota
	listening
	draining
	stopped
)

// listener is a Listener with its socket.
type listener struct {
	Listener
	s       *Server
	budget  *budget
	quota   *connectionQuota
	socket  *net.TCPListener
	addr    netip.AddrPort
	metrics Metrics
	started bool               // guarded by s.mu, like removed
	removed bool               // Remove was called, so the listener accepts no more connections
	conns   map[*conn]struct{} // the listener's part of s.conns; guarded by s.mu
	stop    chan struct{}      // closed when the listener or the server stops

	created   quota.Rate   // of new connections
	lingering atomic.Int32 // connections that pace has refused but not closed yet

	failureLogged time.Time // belongs to the goroutine of accept

	maintenance []func() // stops the background work of each mechanism; guarded by s.mu
}

const (
	defaultMaxRequestBytes = 100 << 20
	defaultMaxInFlight     = 64
	defaultHandshakeTime   = 30 * time.Second
)

// New validates the configuration and returns a Server. It doesn't open any sockets yet.
func New(cfg Config, log *slog.Logger) (*Server, error) {
	cfg.MaxRequestBytes = cmp.Or(cfg.MaxRequestBytes, defaultMaxRequestBytes)
	cfg.MaxInFlight = cmp.Or(cfg.MaxInFlight, defaultMaxInFlight)
	cfg.HandshakeTime = cmp.Or(cfg.HandshakeTime, defaultHandshakeTime)
	cfg.QuotaWindow = cmp.Or(cfg.QuotaWindow, quota.Window{Samples: 11, Sample: time.Second})
	cfg.Clients = cmp.Or(cfg.Clients, meter.NewClients(time.Now()))
	if cfg.MaxRequestBytes < 0 {
		return nil, fmt.Errorf("socket.request.max.bytes: %d is negative", cfg.MaxRequestBytes)
	}
	s := &Server{
		cfg: cfg, log: log, loud: newLimiter(log), slow: newLimiter(log), wheel: newWheel(time.Now()),
		conns: map[*conn]struct{}{}, drained: make(chan struct{}),
	}
	s.budget, s.controllerBudget = s.newBudget("clients", cfg.QueuedBytes), s.newBudget("controller", cfg.QueuedBytes)
	s.nodeBudget, s.loginBudget = s.newBudget("brokers", cfg.QueuedBytes/4), s.newBudget("logins", loginBytes)
	s.work[rpc.Decoded] = s.newBudget("decoded requests", cfg.WorkBytes[rpc.Decoded])
	s.work[rpc.Answer] = s.newBudget("answers", cfg.WorkBytes[rpc.Answer])
	s.conversions = s.newConversions()
	s.reports = admission.NewGate(1, time.Now)
	s.refusals = newRefusalLog(log)
	s.SetSlowRequest(cfg.SlowRequest)
	if cfg.Progress != nil {
		cfg.Progress.Large.server.Store(s)
	}
	s.quota, s.controllerQuota = newConnectionQuota(s, cfg.BrokerDescriptors), newConnectionQuota(s, cfg.ControllerDescriptors)
	for i := range cfg.Listeners {
		l, err := s.newListenerLocked(cfg.Listeners[i])
		if err != nil {
			return nil, err
		}
		s.setListenersLocked(append(s.listeners, l))
	}
	return s, nil
}

func (s *Server) newListenerLocked(o Listener) (*listener, error) {
	if o.Table == nil {
		return nil, fmt.Errorf("listener %s has no APIs", o.Name)
	}
	if s.findLocked(o.Name) != nil {
		return nil, fmt.Errorf("listeners: each listener must have a different name, but two are called %s", o.Name)
	}
	l := &listener{Listener: o, s: s, budget: s.budget, quota: s.quota, conns: map[*conn]struct{}{}, stop: make(chan struct{})}
	if o.Controller {
		l.budget, l.quota = s.controllerBudget, s.controllerQuota
	}
	return l, nil
}

func (s *Server) setListenersLocked(all []*listener) {
	var n int32
	for _, l := range all {
		if !l.Controller {
			n++
		}
	}
	s.listeners = all
	s.brokerListeners.Store(n)
	s.quota.wakeAll() // the protected listener may no longer be the only one
}

// findLocked returns the listener with the given name, or nil.
func (s *Server) findLocked(name string) *listener {
	if i := slices.IndexFunc(s.listeners, func(l *listener) bool { return l.Name == name }); i >= 0 {
		return s.listeners[i]
	}
	return nil
}

// Listen binds all listeners. Call it early to detect a port conflict before anything else starts.
// Clients can connect from then on, but aren't served until Serve is called.
func (s *Server) Listen(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != fresh {
		return errors.New("the server was already started")
	}
	if s.cfg.Processors != nil {
		var err error
		if s.processors, err = admissionloop.NewProcessors(s.cfg.Processors, s.cfg.Handshakes); err != nil {
			return err
		}
	}
	if s.cfg.turnGate == nil {
		s.cfg.turnGate = s.processors.Gate
	}
	for _, l := range s.listeners {
		if err := l.bind(ctx); err != nil {
			s.processors.Close()
			for _, o := range s.listeners {
				if o.socket != nil {
					err = errors.Join(err, o.socket.Close())
					o.socket = nil
				}
			}
			return err
		}
	}
	for _, l := range s.listeners {
		l.maintainLoginsLocked()
	}
	s.state = listening
	return nil
}

// Addr returns the address of a listener. It only works after Listen.
func (s *Server) Addr(name string) (netip.AddrPort, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.findLocked(name); l != nil && l.socket != nil {
		return l.addr, true
	}
	return netip.AddrPort{}, false
}

// Metrics returns the counters of a listener or nil.
func (s *Server) Metrics(name string) *Metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.findLocked(name); l != nil {
		return &l.metrics
	}
	return nil
}

// Add binds another listener while the server is running and starts serving it immediately.
func (s *Server) Add(ctx context.Context, o Listener) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != listening {
		return errors.New("the server is not running")
	}
	l, err := s.newListenerLocked(o)
	if err != nil {
		return err
	}
	if err := l.bind(ctx); err != nil {
		if l.socket != nil {
			err = errors.Join(err, l.socket.Close())
		}
		return err
	}
	s.setListenersLocked(append(s.listeners, l))
	l.maintainLoginsLocked()
	s.serveLocked(l)
	return nil
}

// Remove closes a listener while the server is running. Its connections are closed once they have
// finished the requests already being handled. Remove doesn't wait for them.
func (s *Server) Remove(name string) error {
	s.mu.Lock()
	l := s.findLocked(name)
	if s.state != listening || l == nil {
		s.mu.Unlock()
		return fmt.Errorf("unknown listener %s", name)
	}
	s.setListenersLocked(slices.DeleteFunc(slices.Clone(s.listeners), func(o *listener) bool { return o == l }))
	l.removed = true
	l.endMaintenanceLocked()
	close(l.stop)
	err := l.socket.Close()
	left := slices.Collect(maps.Keys(l.conns))
	s.mu.Unlock()
	for _, c := range left {
		c.drain()
	}
	s.log.Info("closed listener", "listener", name, "connections", len(left))
	return err
}

// Serve starts accepting connections on the named listeners, or on all of them if there are no
// names.
func (s *Server) Serve(names ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != listening {
		return errors.New("the server is not running")
	}
	for _, n := range names {
		if s.findLocked(n) == nil {
			return fmt.Errorf("unknown listener %s", n)
		}
	}
	for _, l := range s.listeners {
		if !l.started && (len(names) == 0 || slices.Contains(names, l.Name)) {
			s.serveLocked(l)
		}
	}
	return nil
}

func (s *Server) serveLocked(l *listener) {
	l.started = true
	s.accepting.Add(1)
	go l.accept()
	s.log.Info("listening", "listener", l.Name, "address", l.addr.String())
}

// SetSASL replaces the mechanisms of a listener that doesn't serve yet.
func (s *Server) SetSASL(name string, mechanisms []sasl.Mechanism) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.findLocked(name)
	if l == nil || l.started {
		return fmt.Errorf("listener %s is unknown or already serving", name)
	}
	l.SASL = mechanisms
	if s.state == listening {
		l.maintainLoginsLocked()
	}
	return nil
}

// maintainLoginsLocked starts the background work of the listener's mechanisms, and ends that of
// its previous ones. It doesn't wait for Serve, because loading the logs can outlast a key.
func (l *listener) maintainLoginsLocked() {
	l.endMaintenanceLocked()
	for _, m := range l.SASL {
		if m.Maintain != nil {
			l.maintenance = append(l.maintenance, m.Maintain())
		}
	}
}

// endMaintenanceLocked leaves the waiting to Stop.
func (l *listener) endMaintenanceLocked() {
	for _, stop := range l.maintenance {
		l.s.maintaining.Go(stop)
	}
	l.maintenance = nil
}

// SetLimits changes the connection limits. Existing connections remain open.
func (s *Server) SetLimits(l Limits) {
	s.quota.set(l)
	s.controllerQuota.set(l)
}

// Stop stops accepting connections. Each connection is closed once it has finished the requests
// already being handled, or when ctx is done, whichever is first. Stop returns when all goroutines
// have exited. Subsequent calls wait for the first one.
func (s *Server) Stop(ctx context.Context) error {
	s.mu.Lock()
	first := s.state < draining
	var errs []error
	if first {
		s.state = draining
		for _, l := range s.listeners {
			l.endMaintenanceLocked()
			close(l.stop)
			if l.socket != nil {
				if err := l.socket.Close(); err != nil {
					errs = append(errs, fmt.Errorf("close listener %s: %w", l.Name, err))
				}
			}
		}
		s.checkDrainedLocked()
	}
	left := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		left = append(left, c)
	}
	s.mu.Unlock()
	s.quota.wakeAll()
	s.controllerQuota.wakeAll()
	for _, c := range left {
		c.drain()
	}

	select {
	case <-s.drained:
	case <-ctx.Done():
		s.mu.Lock()
		left = left[:0]
		for c := range s.conns {
			left = append(left, c)
		}
		s.mu.Unlock()
		if first && len(left) > 0 {
			s.log.Warn("closing connections with requests in flight", "connections", len(left))
		}
		for _, c := range left {
			c.kill(errStopped)
		}
		<-s.drained
	}
	s.accepting.Wait()
	s.maintaining.Wait()
	s.serving.Wait()
	s.watching.Wait()
	s.processors.Close()
	s.wheel.stop()
	s.mu.Lock()
	s.state = stopped
	s.mu.Unlock()
	return errors.Join(errs...)
}

// add registers a connection and returns false if the server or the listener is stopping.
func (s *Server) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != listening || c.l.removed {
		return false
	}
	s.conns[c], c.l.conns[c] = struct{}{}, struct{}{}
	s.serving.Add(1)
	return true
}

func (s *Server) remove(c *conn) {
	s.mu.Lock()
	delete(s.conns, c)
	delete(c.l.conns, c)
	s.checkDrainedLocked()
	s.mu.Unlock()
	s.serving.Done()
}

func (s *Server) checkDrainedLocked() {
	if s.state >= draining && len(s.conns) == 0 {
		select {
		case <-s.drained:
		default:
			close(s.drained)
		}
	}
}
