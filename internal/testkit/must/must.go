// Package must ends a test whose steps fail.
package must

import "testing"

// Succeed ends the test if err is not nil. Call it only from the test's own goroutine.
func Succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
