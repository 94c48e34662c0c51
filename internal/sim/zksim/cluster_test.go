package zksim

import (
	"flag"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/sim"
	"github.com/highwater/highwater/internal/sim/shrink"
	"github.com/highwater/highwater/internal/testkit/effort"
)

var (
	seedFlag      = flag.Uint64("seed", 0, "run this seed only, with its trace")
	seedsFlag     = flag.Uint64("seeds", effort.Seeds[uint64](usualSeeds), "how many seeds to run")
	firstFlag     = flag.Uint64("first", 1, "first seed")
	faultsFlag    = flag.String("faults", "", "with -seed: only these faults happen, separated by commas")
	keepGoingFlag = flag.Bool("keep-going", false, "list all seeds that fail")
	findFlag      = flag.String("find", "", "list the seeds that raise this counter")
)

const usualSeeds = 50

func run(seed uint64, only []string, trace func(string)) (*Cluster, error) {
	w := sim.NewWorld(seed)
	w.Only, w.Trace = only, trace
	c := New(w)
	return c, c.Run()
}

// TestMigration interrupts migrations at random moments, and checks Z1 to Z9.
func TestMigration(t *testing.T) {
	if *seedFlag != 0 {
		var only []string
		if *faultsFlag != "" {
			only = strings.Split(*faultsFlag, ",")
		}
		if _, err := run(*seedFlag, only, func(line string) { fmt.Println(line) }); err != nil {
			t.Fatal(err)
		}
		return
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	sum := map[string]int{}
	for seed := *firstFlag; seed < *firstFlag+*seedsFlag && (*keepGoingFlag || !t.Failed()); seed++ {
		c, err := run(seed, nil, nil)
		if err != nil {
			needed := shrink.Faults(c.w.Faults, func(only []string) bool {
				again, err := run(seed, only, nil)
				return err != nil && again.w.Failed().Invariant == c.w.Failed().Invariant
			})
			t.Errorf("%v\nagain: go test ./internal/sim/zksim -run TestMigration -seed=%d -faults=%s", err, seed, strings.Join(append(needed, "none"), ","))
		}
		if c.Stats[*findFlag] > 0 {
			fmt.Printf("seed %d meets it\n", seed)
		}
		for what, n := range c.Stats {
			sum[what] += n
		}
	}
	for _, what := range slices.Sorted(maps.Keys(sum)) {
		t.Logf("%8d %s", sum[what], what)
	}
	if t.Failed() || *seedsFlag < usualSeeds {
		return
	}
	// A run that reaches nothing proves nothing.
	reach := []string{"operator: ends with KRaft", "operator: ends with ZooKeeper", "operator: asks for the way back", "operator: stops the controllers",
		"operator: migrates again", "operator: leaves /migration", "interrupted at the claim", "interrupted at the copy", "interrupted at the release",
		"reassignments in the log", "partitions added in the log", "replicas deleted because of StopReplica", "comparisons", "records acknowledged"}
	for _, kind := range interruptions {
		reach = append(reach, "interruption: "+kind.name)
	}
	for _, what := range reach {
		if sum[what] == 0 {
			t.Errorf("no seed reached: %s", what)
		}
	}
}

// TestPinnedSeeds runs the seeds of rare situations. Each must raise its counter.
func TestPinnedSeeds(t *testing.T) {
	f := func(seed uint64, situation string) {
		t.Helper()
		c, err := run(seed, nil, nil)
		if err != nil {
			t.Errorf("seed %d, in which %s: %v", seed, situation, err)
		} else if c.Stats[situation] == 0 {
			t.Errorf("seed %d no longer meets its situation; find another with -find=%q", seed, situation)
		}
	}
	f(2814, lateWriteReported)
	f(3118, requestWaits)
}

func TestSeedRepeatsRun(t *testing.T) {
	for seed := range uint64(3) {
		first, _ := run(seed, nil, func(string) {})
		second, _ := run(seed, nil, func(string) {})
		if a, b := first.w.Hash(), second.w.Hash(); a != b {
			t.Errorf("seed %d: %s, then %s", seed, a, b)
		}
	}
}
