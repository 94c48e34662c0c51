package sim

import (
	"cmp"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/sim/shrink"
	"github.com/highwater/highwater/internal/testkit/effort"
)

var (
	seedFlag      = flag.Uint64("seed", 0, "run this seed only, with its trace")
	seedsFlag     = flag.Int("seeds", 0, "how many seeds each test runs; 0 means the test's own number")
	firstFlag     = flag.Uint64("first", 1, "first seed")
	budgetFlag    = flag.Duration("budget", 0, "begin no seed after this time; 0 means no limit")
	faultsFlag    = flag.String("faults", "", "with -seed: only these faults happen, separated by commas")
	keepGoingFlag = flag.Bool("keep-going", false, "list all seeds that fail, one line each")
	findFlag      = flag.String("find", "", "list the seeds that raise this counter")
)

// simulation runs a cluster in w. The error is the first violation.
type simulation func(w *World) (*RaftCluster, error)

// quorum simulates a metadata quorum under the faults of a seed. change may be nil.
func quorum(change func(*RaftConfig)) simulation {
	return func(w *World) (*RaftCluster, error) {
		cfg := DrawRaft(w)
		if change != nil {
			change(&cfg)
		}
		var logger *slog.Logger
		if *seedFlag != 0 {
			logger = slog.New(slog.NewTextHandler(os.Stdout, nil))
		}
		c := NewRaftCluster(w, cfg, logger)
		return c, c.Run()
	}
}

// TestRaft runs quorums under faults and checks the invariants K1 to K13 at every step.
func TestRaft(t *testing.T) {
	sweep(t, 100, quorum(nil), "elections", "resignations", "truncations", "snapshots loaded", "log starts moved", "voter sets", "pre-votes", "claims",
		"voters added", "voters removed", "disks replaced", "logs lost", "caught up", "kraft.version raised",
		"elections with mixed versions", "rolling upgrades finished", "bits flipped", "flipped bits found", "backups restored", "disk errors",
		"bridges", "requests torn", "responses torn", "requests repeated", "drifting clocks", "clocks set forward", "clocks set back")
}

// sweep runs seeds in parallel: as many of the usual number as package effort says, or -seeds. It
// runs every fiftieth seed twice to check that both runs are equal. A run that reaches nothing
// proves nothing, so each of the Stats in reach must occur within the usual number of seeds. It
// returns the sum of the Stats.
func sweep(t *testing.T, usual int, run simulation, reach ...string) map[string]int {
	if *seedFlag != 0 {
		traceSeed(t, run)
		return nil
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	n := cmp.Or(*seedsFlag, effort.Seeds(usual))
	if testing.Short() {
		n = min(n, 50)
	}
	began := time.Now()
	var (
		next atomic.Uint64
		wg   sync.WaitGroup
		mu   sync.Mutex // guards events, ran and sum
	)
	events, ran, sum := 0, 0, make(map[string]int)
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for (*keepGoingFlag || !t.Failed()) && (*budgetFlag == 0 || time.Since(began) < *budgetFlag) {
				i := next.Add(1) - 1
				if i >= uint64(n) {
					return
				}
				w, c := checkSeed(t, run, *firstFlag+i)
				stats := statsOf(w, c)
				if stats[*findFlag] > 0 {
					fmt.Printf("%s: seed %d meets it, with %d events and the excuse %q\n", t.Name(), w.Seed, w.Events, excuseOf(w, c))
				}
				mu.Lock()
				ran++
				events += w.Events
				for k, v := range stats {
					sum[k] += v
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	t.Logf("%d seeds of %d, %d events in %v: %v", ran, n, events, time.Since(began).Round(time.Millisecond), sum)
	// A short sweep is too small a sample for a rate, so it may have two more.
	if excused := sum["excused"]; excused > 2+ran*mostExcused/100 {
		t.Errorf("the checks have excused %d of %d runs, which is more than %d %%", excused, ran, mostExcused)
	}
	if t.Failed() || ran < usual {
		return sum
	}
	for _, k := range reach {
		if sum[k] == 0 {
			t.Errorf("no seed reached: %s", k)
		}
	}
	return sum
}

// mostExcused is the percentage of a sweep's runs that may have an excuse. An excuse that became
// common would hide faults.
const mostExcused = 5

// excuseOf returns why a run was held to less than all invariants, or "".
func excuseOf(w *World, c *RaftCluster) string {
	if !w.abandoned && !c.operated.IsZero() {
		return "it has healed only with an operator"
	}
	return w.excuse
}

// statsOf returns the Stats of a run, together with its excuse.
func statsOf(w *World, c *RaftCluster) map[string]int {
	stats := maps.Clone(c.Stats)
	if why := excuseOf(w, c); why != "" {
		stats["excused"], stats["excused: "+why] = 1, 1
	}
	return stats
}

// checkSeed runs one seed. If it fails, the report shows the last events of the shrunk run.
func checkSeed(t *testing.T, run simulation, seed uint64) (*World, *RaftCluster) {
	w, again := NewWorld(seed), NewWorld(seed)
	again.Trace = func(string) {}
	twice := seed%50 == 0
	if twice {
		w.Trace = again.Trace
	}
	c, err := run(w)
	switch {
	case err != nil && *keepGoingFlag:
		t.Errorf("seed %d: %v", seed, err)
	case err != nil:
		again.Only = shrinkRun(run, w)
		_, shrunk := run(again)
		t.Errorf("seed %d: %v\nconfig: %v\nwith %d of its %d faults: %v\n%s\nagain: go test ./internal/sim -run '%s$' -seed=%d -faults=%s%s",
			seed, err, c, len(again.Only), len(w.Faults), shrunk, strings.Join(again.Recent(), "\n"), t.Name(), seed, cmp.Or(strings.Join(again.Only, ","), "none"), kindsArgument())
	case twice:
		if _, err := run(again); err != nil || again.Hash() != w.Hash() {
			t.Errorf("seed %d is not deterministic: %s, then %s (%v)", seed, w.Hash(), again.Hash(), err)
		}
	}
	return w, c
}

// shrinkRun returns the faults that a failed run needs to violate the same invariant.
func shrinkRun(run simulation, failed *World) []string {
	return shrink.Faults(failed.Faults, func(only []string) bool {
		w := NewWorld(failed.Seed)
		w.Only = only
		_, err := run(w)
		return err != nil && w.Failed().Invariant == failed.Failed().Invariant
	})
}

// traceSeed runs the seed of -seed and prints its events.
func traceSeed(t *testing.T, run simulation) {
	w := NewWorld(*seedFlag)
	w.Trace = func(line string) { fmt.Println(line) }
	if *faultsFlag != "" {
		w.Only = strings.Split(*faultsFlag, ",")
	}
	c, err := run(w)
	t.Logf("seed %d: %v\nconfig: %v\nstats: %v", w.Seed, w.Hash(), c, c.Stats)
	if err != nil {
		t.Fatal(err)
	}
}
