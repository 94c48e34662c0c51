package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/config"
)

// InUseError indicates that another process is already using a listener's address.
type InUseError struct {
	Listener string
	Address  string // host and port
	Err      error
}

func (e *InUseError) Error() string {
	return fmt.Sprintf("listener %s: address %s is in use by another process: stop that one, or give %s another port in listeners: %v",
		e.Listener, e.Address, e.Listener, e.Err)
}

func (e *InUseError) Unwrap() error { return e.Err }

// bind opens the listener's socket.
func (l *listener) bind(ctx context.Context) error {
	address := net.JoinHostPort(l.Host, strconv.Itoa(l.Port))
	lc := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var err error
		// Set the receive buffer size before listening because connections inherit it. If it were
		// set after the handshake, the TCP window would remain small.
		if cerr := raw.Control(func(fd uintptr) { err = setBuffers(fd, l.s.cfg.SendBuffer, l.s.cfg.ReceiveBuffer) }); cerr != nil {
			return cerr
		}
		return err
	}}
	socket, err := lc.Listen(ctx, config.ListenNetwork(l.Host, os.Getenv), address)
	if err != nil {
		if errors.Is(err, syscall.EADDRINUSE) {
			return &InUseError{Listener: l.Name, Address: address, Err: err}
		}
		return fmt.Errorf("listener %s: cannot bind %s; check its host and port in listeners: %w", l.Name, address, err)
	}
	l.socket = socket.(*net.TCPListener)
	if l.s.cfg.Backlog > 0 {
		raw, err := l.socket.SyscallConn()
		if err == nil {
			err = setBacklog(raw, l.s.cfg.Backlog)
		}
		if err != nil {
			return fmt.Errorf("listener %s: set backlog %d: %w", l.Name, l.s.cfg.Backlog, err)
		}
	}
	l.addr = l.socket.Addr().(*net.TCPAddr).AddrPort()
	return nil
}

// accept is the goroutine of a listener. It accepts connections until the listener or the server
// stops.
func (l *listener) accept() {
	s := l.s
	defer s.accepting.Done()
	for {
		if !l.quota.admit(l) {
			return
		}
		nc, err := l.socket.AcceptTCP()
		if err != nil {
			select {
			case <-l.stop:
				return
			default:
			}
			// The process may have run out of file descriptors, or the peer may already have closed
			// the connection. Neither must stop the listener.
			l.acceptFailed(time.Now(), err)
			if !pause(l.stop, acceptRetry) {
				return
			}
			continue
		}
		if l.pace(nc) {
			l.take(nc)
		}
	}
}

// acceptFailed logs an error of accept, at most once a minute. A lack of file descriptors usually
// lasts, and makes every attempt fail.
func (l *listener) acceptFailed(now time.Time, err error) {
	if now.Sub(l.failureLogged) >= time.Minute {
		l.failureLogged = now
		l.s.log.Error("could not accept connection; retrying", "listener", l.Name, "error", err)
	}
}

// acceptRetry is the delay after an error. Without it, accept would spin while no file descriptor
// is available.
const acceptRetry = 50 * time.Millisecond

// take starts a connection's goroutine. If the client's address already has too many connections,
// take closes the connection instead.
func (l *listener) take(nc *net.TCPConn) {
	s := l.s
	local, remote := addrPort(nc.LocalAddr()), addrPort(nc.RemoteAddr())
	if most, ok := l.quota.enter(l, remote.Addr()); !ok {
		l.metrics.Rejected.Add(1)
		s.loud.say(slog.LevelInfo, "rejected connection, because its address has too many connections", "listener", l.Name,
			"remote", remote.Addr().String(), "max", most)
		_ = nc.Close()
		return
	}
	c := newConn(l, nc, local, remote)
	if !s.add(c) {
		l.quota.leave(l, remote.Addr())
		_ = nc.Close()
		return
	}
	l.metrics.Accepted.Add(1)
	l.metrics.Opened.Add(time.Now(), 1)
	l.metrics.Connections.Add(1)
	go c.serve()
	l.makeRoom(c)
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		p := t.AddrPort()
		return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
	}
	return netip.AddrPort{}
}

// pause sleeps for d and returns false if stop was closed first.
func pause(stop <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stop:
		return false
	}
}

// connectionQuota counts connections and delays accepting when a limit is reached.
type connectionQuota struct {
	s           *Server
	rates       creationRates
	descriptors int // limits total, whatever limits allows; 0 means no limit

	mu     sync.Mutex // guards the fields below
	limits Limits
	byAddr map[netip.Addr]int
	byHost map[netip.Addr]int // limits.PerIPOverride with resolved host names
	total  int
	per    map[*listener]int
	warned time.Time // when the lack of descriptors was logged
	// changed is closed and replaced when waiting acceptors should check the limits again.
	changed chan struct{}
}

func newConnectionQuota(s *Server, descriptors int) *connectionQuota {
	q := &connectionQuota{s: s, descriptors: descriptors, byAddr: map[netip.Addr]int{}, per: map[*listener]int{}, changed: make(chan struct{})}
	q.set(s.cfg.Limits)
	return q
}

func (q *connectionQuota) set(l Limits) {
	hosts := map[netip.Addr]int{}
	for name, n := range l.PerIPOverride {
		if a, err := netip.ParseAddr(name); err == nil {
			hosts[a.Unmap()] = n
			continue
		}
		addrs, err := net.LookupIP(name)
		if err != nil {
			q.s.log.Warn("could not resolve host name in max.connections.per.ip.overrides", "host", name, "error", err)
		}
		for _, ip := range addrs {
			if a, ok := netip.AddrFromSlice(ip); ok {
				hosts[a.Unmap()] = n
			}
		}
	}
	q.mu.Lock()
	q.limits, q.byHost = l, hosts
	q.mu.Unlock()
	q.wakeAll()
}

func (q *connectionQuota) wakeAll() {
	q.mu.Lock()
	close(q.changed)
	q.changed = make(chan struct{})
	q.mu.Unlock()
}

// admit blocks until l may accept its next connection. As in Kafka, clients wait in the backlog
// until then. It returns false when the listener stops.
func (q *connectionQuota) admit(l *listener) bool {
	for {
		full, changed := q.full(l)
		if !full {
			return true
		}
		start := time.Now()
		select {
		case <-changed:
		case <-l.closeSilent():
		case <-l.stop:
			return false
		}
		l.metrics.Blocked.Add(int64(time.Since(start)))
	}
}

// full reports whether l has no room for another connection. That holds until changed is closed.
func (q *connectionQuota) full(l *listener) (full bool, changed chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if most := q.limits.Listeners[l.Name].Connections; (most > 0 && q.per[l] >= most) || q.outOfDescriptorsLocked(l) {
		return true, q.changed
	}
	exempt := l.Protected && q.s.brokerListeners.Load() > 1
	return q.limits.Connections > 0 && q.total >= q.limits.Connections && !exempt, q.changed
}

// enter counts a new connection. If its address already has the maximum number, enter returns that
// maximum and false.
func (q *connectionQuota) enter(l *listener, a netip.Addr) (most int, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	most, bounded := q.byHost[a]
	if !bounded {
		most, bounded = max(q.limits.PerIP, 0), q.limits.PerIP != 0
	}
	if bounded && q.byAddr[a] >= most {
		return most, false
	}
	q.byAddr[a]++
	q.total++
	q.per[l]++
	return 0, true
}

func (q *connectionQuota) leave(l *listener, a netip.Addr) {
	q.mu.Lock()
	q.byAddr[a]--
	if q.byAddr[a] == 0 {
		delete(q.byAddr, a)
	}
	q.total--
	q.per[l]--
	if q.per[l] == 0 {
		delete(q.per, l) // the listener may have been removed
	}
	q.mu.Unlock()
	q.wakeAll()
}
