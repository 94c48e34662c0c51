// Package dirhealth decides whether a log directory is fine, is slow, or hangs.
//
// The obvious way is to time each call. But a call that hangs never reports its time, and a paused
// process makes every call look long. So calls are only counted, and a caller looks at the Counters
// from time to time. A pause between two looks is no evidence, because the process didn't run.
//
// Two callers look, and this package has the rules of both:
//
//   - Package liveness gives the counters to a Judge, and gets a State of writes and reads. It
//     compares that with other brokers before leaders move. Recovery says when they may return.
//   - An admission.Watch gives them to Refusals, which says when clients are turned away. That
//     must also work without failure detection, on a fenced broker, and when looks come late.
//
// Work that waits for a directory itself can't wait for the next look. It gives up after its own
// time, which it takes from the same table.
//
// The package is pure. Start reading at thresholds.go, then counters.go and judge.go.
package dirhealth
