package server

import (
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/insight/meter"
)

// Metrics contains the counters of one listener. The code that exports them defines their metric
// names.
type Metrics struct {
	Connections atomic.Int64 // currently open
	Accepted    atomic.Int64 // total since the start
	Ended       atomic.Int64 // the accepted ones that are closed
	Rejected    atomic.Int64 // closed immediately because their address had too many
	ExpiredIdle atomic.Int64 // closed after IdleTime
	Refused     atomic.Int64 // closed because of an invalid frame or request
	BytesIn     atomic.Int64 // from the network, including lengths and headers
	BytesOut    atomic.Int64
	// Flushes is the number of writes of collected responses.
	Flushes atomic.Int64
	// FileBytesOut is the part of BytesOut sent from files without copying.
	FileBytesOut     atomic.Int64
	FailedHandshakes atomic.Int64 // rejected by Wrap or by the gate

	// Logins counts first SASL logins, and the TLS handshakes of a listener without SASL.
	Logins                                     atomic.Int64
	Reauthentications, FailedReauthentications atomic.Int64
	ExpiredSessions                            atomic.Int64 // closed because the client didn't reauthenticate

	Opened, Closed meter.Window // connections
	// Blocked is the time in nanoseconds for which limits on connections have delayed accepting.
	Blocked atomic.Int64

	mu       sync.Mutex
	software map[Software]int64 // open connections
}

// Software is what a client has said about itself in ApiVersions (KIP-511).
type Software struct{ Name, Version string }

// Clients choose these names, even before they log in. Beyond the limits, their software counts as
// unknown. The limits are guesses.
const (
	maxSoftware      = 256
	maxSoftwareBytes = 128
)

// Software returns the number of open connections of each client software. As in Kafka, the name
// and the version are "unknown" if a client hasn't sent them.
func (m *Metrics) Software() map[Software]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	all, rest := make(map[Software]int64), m.Connections.Load()
	for s, n := range m.software {
		all[s] = n
		rest -= n
	}
	if rest > 0 {
		all[Software{"unknown", "unknown"}] += rest
	}
	return all
}

// moveSoftware moves one connection, and returns where it counts now. The zero value is unknown.
func (m *Metrics) moveSoftware(from, to Software) Software {
	if from == to {
		return to
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.software[from] > 1 {
		m.software[from]--
	} else {
		delete(m.software, from)
	}
	if to.Name == "" || len(to.Name)+len(to.Version) > maxSoftwareBytes || (m.software[to] == 0 && len(m.software) >= maxSoftware) {
		return Software{}
	}
	if m.software == nil {
		m.software = make(map[Software]int64)
	}
	m.software[to]++
	return to
}

// RequestMemory returns how many bytes of Config.QueuedBytes the listeners of the broker or of the
// controller use, and how many are left. ok is false without a limit.
func (s *Server) RequestMemory(controller bool) (used, available int64, ok bool) {
	b := s.budget
	if controller {
		b = s.controllerBudget
	}
	available = b.left()
	return s.cfg.QueuedBytes - available, available, b.limited
}
