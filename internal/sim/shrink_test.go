package sim

import (
	"strings"
	"testing"
	"time"
)

// TestShrinkRun pretends that a second crash is a violation. Of all faults of a run, two crashes
// should remain.
func TestShrinkRun(t *testing.T) {
	run := func(w *World) (*RaftCluster, error) {
		c, _ := quorum(func(c *RaftConfig) {
			c.Voters, c.PowerCut, c.DiskErrorEvery, c.ProposeEvery = 3, false, 0, time.Second
			c.CrashEvery, c.PauseEvery, c.PartitionEvery = 3*time.Second, 3*time.Second, 3*time.Second
		})(w)
		if c.Stats["lossy crashes"] >= 2 {
			w.Fail("X", "two crashes")
		}
		return c, w.Run(w.Now)
	}
	w := NewWorld(1)
	if _, err := run(w); err == nil || len(w.Faults) < 20 {
		t.Fatalf("the faults %v give %v, want many faults and a violation", w.Faults, err)
	}
	if got := shrinkRun(run, w); len(got) != 2 || !strings.HasPrefix(got[0], "crash") || !strings.HasPrefix(got[1], "crash") {
		t.Errorf("%v shrink to %v, want two crashes", w.Faults, got)
	}
}
