// Package capture copies a running cluster into a store, and completes points.
//
// It reads like a consumer, so the source never waits for it. One goroutine owns all state.
// Requests run beside it through backup.Runtime, so the simulator runs the same code.
//
// Start with run.go. point.go has the steps of a point, and fetch.go the requests between them.
// copy.go and partition.go decide, without I/O, when a copy can go on and when it must begin again.
package capture
