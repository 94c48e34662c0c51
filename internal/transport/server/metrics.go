package server

import (
	"sync/atomic"
)

// Metrics contains the counters of one listener. The code that exports them defines their metric
// names.
type Metrics struct {
	Connections atomic.Int64 // currently open
	Accepted    atomic.Int64 // total since the start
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
}
