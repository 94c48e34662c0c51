// Package invariant asserts conditions that must always hold. A broken invariant panics with a
// *Broken, and the owner of the state limits the damage: for one partition, its replica goes
// offline; for raft or metadata, the process exits.
package invariant

import "fmt"

// Broken is the value that Check panics with.
type Broken struct{ Text string }

func (b *Broken) Error() string { return "invariant broken: " + b.Text }

// Check panics unless cond holds. The text starts with the invariant's number in
// docs/contributors/internals/invariants.md.
func Check(cond bool, format string, args ...any) {
	if !cond {
		panic(&Broken{fmt.Sprintf(format, args...)})
	}
}

// Recover, when deferred, converts a broken invariant into an error. It does not recover other
// panics.
func Recover(err *error) {
	switch p := recover().(type) {
	case nil:
	case *Broken:
		*err = p
	default:
		panic(p)
	}
}
