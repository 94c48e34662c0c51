// Package lifecycle decides which requests a broker sends to the active controller, and when. The
// first one is a registration. It is followed by heartbeats, which ask the controller to unfence
// the broker once it is ready, and to let it shut down when it stops. The package does no I/O:
// package uplink sends the requests that Broker.Next returns and passes the responses to
// Broker.Answered.
//
//	Starting ──registered, metadata caught up──► Recovery ──ready, unfenced by controller and own metadata──► Running
//	Running ──Stop──► PendingControlledShutdown ──controller lets go, or gave up──► ShuttingDown
//
// Invariants:
//
//   - Only one request is in flight at a time.
//   - A heartbeat never contains the broker epoch of another incarnation.
//   - The broker only requests to be unfenced after Ready.
package lifecycle
