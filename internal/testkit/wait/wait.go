// Package wait is how tests wait for what other goroutines or processes do. Its limit only ends a
// test that hangs, and asserts nothing. Inside a synctest bubble, it waits in the bubble's time.
package wait

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Patience is how long a wait may take. A suite may set it before its tests run.
var Patience = 3 * time.Minute

// Poll calls check until it returns nil. It returns the last error if its patience ends first, or
// if that error comes from Final. The pauses grow, so that a long wait costs little.
func Poll(check func() error) error {
	for begin := time.Now(); ; {
		err, waited := check(), time.Since(begin)
		if f, final := errors.AsType[finalError](err); final {
			return f.error
		}
		if err == nil {
			return nil
		}
		if waited > Patience {
			return fmt.Errorf("after %v: %w", Patience, err)
		}
		time.Sleep(min(time.Millisecond+waited/10, time.Second/2))
	}
}

type finalError struct{ error }

// Final marks the result of a check as one that waiting can't change.
func Final(err error) error { return finalError{err} }

// For waits until check returns nil, or ends the test. It returns how long that took.
func For(t testing.TB, what string, check func() error) time.Duration {
	t.Helper()
	begin := time.Now()
	if err := Poll(check); err != nil {
		t.Fatalf("waited in vain for %s: %v", what, err)
	}
	return time.Since(begin)
}

var errNotYet = errors.New("it did not happen")

// Until is For with a condition.
func Until(t testing.TB, what string, met func() bool) {
	t.Helper()
	For(t, what, func() error {
		if !met() {
			return errNotYet
		}
		return nil
	})
}

// Equal waits until get returns want, or ends the test.
func Equal[T comparable](t testing.TB, want T, get func() T) {
	t.Helper()
	For(t, "a value", func() error {
		if got := get(); got != want {
			return fmt.Errorf("\ngot  %v\nwant %v", got, want)
		}
		return nil
	})
}
