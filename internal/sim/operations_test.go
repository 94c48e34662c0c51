package sim

import "testing"

// operated simulates a cluster with an administrator under the faults of a seed. change may be nil.
func operated(change func(*RaftConfig, *DataConfig)) simulation {
	return func(w *World) (*RaftCluster, error) {
		cfg, data := DrawOperations(w)
		if change != nil {
			change(&cfg, &data)
		}
		c := NewDataCluster(w, cfg, data)
		return c, c.Run()
	}
}

// TestOperations moves replicas, changes configs and deletes records under faults. No other record
// should be lost, and every move should end.
func TestOperations(t *testing.T) {
	sweep(t, 25, operated(nil), "reassignments", "reassignments cancelled", "record deletions", "segments deleted", "disks wiped",
		"changes of "+minISRKey, "changes of "+retentionKey, "changes of "+leaderThrottledKey, "changes of "+followerThrottledKey)
}

// TestRareOperations runs the seeds of rare situations.
func TestRareOperations(t *testing.T) {
	checkSeed(t, operated(nil), 2507) // a crash brings back deleted records on a leader
	checkSeed(t, operated(nil), 953)  // a follower is out of range with two fetches in flight
	checkSeed(t, operated(nil), 902)  // a follower empties a log that its leader can no longer check

	checkSeed(t, operated(nil), 1798701475) // an unreached leader is needed for min.insync.replicas
}

// TestLogErrors adds I/O errors in the partitions' logs to the faults of TestOperations.
func TestLogErrors(t *testing.T) {
	sweep(t, 20, operated(failing), "failed segment writes", "failed segment syncs")
}
