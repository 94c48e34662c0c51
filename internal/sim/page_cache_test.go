package sim

import (
	"testing"
	"time"
)

// TestFailedSyncs lets a node exit after an error of its disk, and start again without a reboot.
// Its page cache is emptied much later, or by a crash. Nothing that counts as synced may be lost.
func TestFailedSyncs(t *testing.T) {
	reach := []string{"restarts without a reboot", "page caches emptied"}
	t.Run("metadata", func(t *testing.T) { sweep(t, 20, quorum(failingMetadataSyncs), reach...) })
	t.Run("partitions", func(t *testing.T) {
		sweep(t, 10, operated(failingSyncs), append(reach, "failed segment syncs")...)
	})
}

func failingMetadataSyncs(c *RaftConfig) {
	c.Storage, c.KeepsCache, c.SyncErrorEvery = true, true, 2*time.Second
	c.RotEvery, c.RestoreEvery, c.ForgetEvery = 0, 0, 0
}

func failingSyncs(c *RaftConfig, d *DataConfig) {
	failing(c, d)
	c.KeepsCache, d.WritesEpochs = true, true
}
