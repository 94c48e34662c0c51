// Package admissionloop has the parts of admission that need a timer or Go's scheduler.
//
// Processors runs one goroutine while handlers take turns, and one while it measures the process's
// share. Detacher runs one for each call. Their Close waits for them. WatchStalls runs one until it
// is stopped. Start with processors.go.
package admissionloop
