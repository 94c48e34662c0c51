package sim

import (
	"fmt"
	"testing"
)

// runData runs a cluster with partitions under the faults of a seed.
func runData(seed uint64, change func(*RaftConfig, *DataConfig), trace func(string)) (w *World, c *RaftCluster, err error) {
	w = NewWorld(seed)
	w.Trace = trace
	cfg, data := DrawData(w)
	if change != nil {
		change(&cfg, &data)
	}
	c = NewDataCluster(w, cfg, data)
	return w, c, c.Run()
}

// TestPartitions runs brokers, controllers and producers under faults. No acknowledged record
// should be lost.
func TestPartitions(t *testing.T) {
	if *seedFlag != 0 {
		w, c, err := runData(*seedFlag, nil, func(l string) { fmt.Println(l) })
		t.Logf("seed %d: %v\nconfig: %v\nstats: %v", *seedFlag, w.Hash(), c, c.Stats)
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	ran, sum := sweep(t, 150, func(seed uint64, trace func(string)) (*World, *RaftCluster, error) { return runData(seed, nil, trace) })
	if !t.Failed() && ran >= 50 {
		for _, k := range []string{"acks", "partition leaders", "ISR changes", "unanswered ISR changes", "partition truncations", "lossy crashes", "clean stops",
			"coordinators moved", "late requests", "transactional offsets", "producer ids changed", "producers that vanished", "batches sent again",
			"partitions of consumers", "members fenced", "old commits", "busy controllers"} {
			if sum[k] == 0 {
				t.Errorf("no seed reached: %s", k)
			}
		}
	}
}
