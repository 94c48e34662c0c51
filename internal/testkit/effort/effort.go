// Package effort sets how many seeds the seeded tests run. A plain go test runs a few of each, so
// that it is quick. With HIGHWATER_SEEDS=all, which .ci/run and the campaigns set, it runs all.
package effort

import (
	"os"
	"testing"
)

// Seeds returns how many of its seeds a test should run: all, or a tenth of them.
func Seeds[N int | uint64](all N) N {
	if os.Getenv("HIGHWATER_SEEDS") == "all" {
		return all
	}
	return (all + 9) / 10
}

// Full reports whether a test should try all its rounds and outcomes, and not just a sample.
func Full() bool { return os.Getenv("HIGHWATER_SEEDS") == "all" && !testing.Short() }
