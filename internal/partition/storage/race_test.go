//go:build race

package storage

import (
	"os"
	"runtime/debug"
	"testing"
)

// underRace is true under the race detector. Long tests using a single goroutine can't have races,
// so in this case they run only some of their seeds.
const underRace = true

// TestMain reduces the frequency of garbage collections. The race detector's work during
// collections accounted for half of the run time of these tests.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}
