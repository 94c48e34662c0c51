//go:build integration

package year

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

var (
	days      = flag.Int("days", 35, "how old the cluster gets")
	budget    = flag.Duration("budget", 0, "real time after which the cluster is old enough; 0 means no limit")
	nodeCount = flag.Int("nodes", 1, "nodes in a cluster: 1 or 3")
	tiered    = flag.Bool("tiered", false, "keep a topic's old records in a store")
	standby   = flag.Bool("standby", false, "let a second cluster follow, and switch to it at the end")
	timed     = flag.Bool("timed", false, "also compare CPU times")
	jump      = flag.Duration("jump", 4*time.Minute, "how far the clock jumps at night; 0 runs every timer, with the default timeouts")
	profiles  = flag.String("profiles", "", "a directory for the nodes' logs, and for each week's heap, goroutines, series and files")
	watchdog  = flag.Duration("watchdog", 2*time.Minute, "the CPU time for which the clock may stand still")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if hasFastClock() {
		startClock()
		m.Run()
	} else if err := runWithFastClock(); err != nil {
		fmt.Println("--- FAIL:", err)
		os.Exit(1)
	}
}

// runWithFastClock builds these tests again, and runs them.
func runWithFastClock() error {
	dir, err := os.MkdirTemp("", "year-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program, err := build(dir)
	if err != nil {
		return fmt.Errorf("build the tests with the fast clock: %w", err)
	}
	tests := exec.Command(program, append(os.Args[1:], "-test.timeout=0")...)
	// With one processor, nothing else runs while the clock jumps.
	tests.Env = append(os.Environ(), "GOMAXPROCS=1", "TMPDIR="+dir)
	return watch(tests)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("at %s: %v", time.Now().UTC().Format(time.DateTime), err)
	}
}
