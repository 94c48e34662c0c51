package server

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/quota"
)

// creationRates limits how fast connections are opened (KIP-612).
type creationRates struct {
	mu        sync.Mutex // guards the fields below, and listener.created
	all       quota.Rate
	addresses quota.Ledger[netip.Addr, quota.Rate]
	limits    map[netip.Addr]int // connection_creation_rate; the zero address has the default
}

const (
	maxAddresses = 1 << 14 // addresses whose rate is measured; about 8 MB
	// maxLingering limits the file descriptors of refused connections, as does a 32nd of those for
	// the served ones. More are closed at once.
	maxLingering = 256
	// resolveTime limits how long name servers can delay SetAddressRates.
	resolveTime = 2 * time.Second
)

// SetAddressRates sets connection_creation_rate by address or host name. The key "" has the rate
// for each other address. Host names are only resolved once.
func (s *Server) SetAddressRates(rates map[string]int) {
	ctx, cancel := context.WithTimeout(context.Background(), resolveTime)
	defer cancel()
	limits := make(map[netip.Addr]int)
	for host, rate := range rates {
		if a, err := netip.ParseAddr(host); err == nil || host == "" {
			limits[a.Unmap()] = rate
			continue
		}
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			s.log.Warn("could not resolve host name of a connection_creation_rate quota", "host", host, "error", err)
		}
		for _, a := range addrs {
			if _, ok := limits[a.Unmap()]; !ok {
				limits[a.Unmap()] = rate
			}
		}
	}
	for _, r := range []*creationRates{&s.quota.rates, &s.controllerQuota.rates} {
		r.mu.Lock()
		r.limits = limits
		r.mu.Unlock()
	}
}

// ExpireAddressRates forgets the addresses that haven't connected for an hour.
func (s *Server) ExpireAddressRates(now time.Time) {
	for _, r := range []*creationRates{&s.quota.rates, &s.controllerQuota.rates} {
		r.mu.Lock()
		r.addresses.Expire(now)
		r.mu.Unlock()
	}
}

// pace applies the creation rates to a new connection, and reports whether it may be served. Above
// the rate of the listener or the broker, it waits, and further clients stay in the backlog. Above
// the rate of the client's address, the connection is closed after a delay that holds up nobody
// else.
func (l *listener) pace(nc *net.TCPConn) bool {
	s, remote := l.s, addrPort(nc.RemoteAddr()).Addr()
	delay, refused := l.countCreation(time.Now(), remote)
	if !refused {
		if delay > 0 {
			pause(l.stop, delay) // take closes the connection if the listener has stopped
			l.metrics.Blocked.Add(int64(delay))
		}
		return true
	}
	l.metrics.Rejected.Add(1)
	s.loud.say(slog.LevelInfo, "rejected connection, because its address exceeds connection_creation_rate", "listener", l.Name, "remote", remote.String())
	if n, most := int(l.lingering.Load()), l.quota.descriptors; n >= maxLingering || (most > 0 && n >= most/32) {
		_ = nc.Close()
		return false
	}
	l.lingering.Add(1)
	s.accepting.Go(func() {
		pause(l.stop, delay)
		_ = nc.Close()
		l.lingering.Add(-1)
	})
	return false
}

// countCreation counts a new connection unless it is refused. As in Kafka, the delay is at most one
// sample.
func (l *listener) countCreation(now time.Time, remote netip.Addr) (delay time.Duration, refused bool) {
	l.quota.mu.Lock()
	all, own := l.quota.limits.CreationRate, l.quota.limits.Listeners[l.Name].CreationRate
	l.quota.mu.Unlock()
	if l.Protected && l.s.brokerListeners.Load() > 1 {
		all = 0
	}
	r, window := &l.quota.rates, l.s.cfg.QuotaWindow
	count := func(rate *quota.Rate, limit int) time.Duration {
		if limit <= 0 {
			return 0
		}
		rate.Add(now, window, 1)
		return min(rate.Pause(now, window, float64(limit)), window.Sample)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	limit, ok := r.limits[remote]
	if !ok {
		limit = r.limits[netip.Addr{}]
	}
	if limit > 0 {
		rate := r.addresses.Use(now, remote, maxAddresses)
		if delay := count(rate, limit); delay > 0 {
			rate.Add(now, window, -1)
			return delay, true
		}
	}
	return max(count(&r.all, all), count(&l.created, own)), false
}

// throttle mutes the connection for the request's throttle time. It is also called before a
// response is ready, because further requests could otherwise be handled in the meantime.
func (c *conn) throttle(s *slot) {
	if d := s.req.Response.Throttle; d > 0 && c.now.Add(d).After(c.mutedUntil) {
		c.mutedUntil = c.now.Add(d)
	}
}
