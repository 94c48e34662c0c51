// Package admissionloop has the parts of admission that need a timer or Go's scheduler.
//
// Processors runs one goroutine while handlers take turns, and Close waits for it. Start with
// processors.go.
package admissionloop
