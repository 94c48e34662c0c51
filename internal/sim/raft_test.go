package sim

import (
	"cmp"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var (
	seedFlag   = flag.Uint64("seed", 0, "run this seed only, with its trace")
	seedsFlag  = flag.Int("seeds", 0, "how many seeds each test runs; 0 means the test's own number")
	firstFlag  = flag.Uint64("first", 1, "first seed")
	budgetFlag = flag.Duration("budget", 0, "begin no seed after this time; 0 means no limit")
)

// run runs a metadata quorum under the faults of a seed.
func run(seed uint64, change func(*RaftConfig), trace func(string), logger *slog.Logger) (w *World, c *RaftCluster, err error) {
	w = NewWorld(seed)
	w.Trace = trace
	cfg := DrawRaft(w)
	if change != nil {
		change(&cfg)
	}
	c = NewRaftCluster(w, cfg, logger)
	return w, c, c.Run()
}

// TestRaft runs quorums under faults and checks the invariants K1 to K13 at every step. Every
// fiftieth seed runs twice: the traces should be equal.
func TestRaft(t *testing.T) {
	if *seedFlag != 0 {
		level := new(slog.LevelVar)
		w, c, err := run(*seedFlag, nil, func(l string) { fmt.Println(l) }, slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: level})))
		t.Logf("seed %d: %v\nconfig: %v\nstats: %v", *seedFlag, w.Hash(), c.cfg, c.Stats)
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	ran, sum := sweep(t, 300, func(seed uint64, trace func(string)) (*World, *RaftCluster, error) { return run(seed, nil, trace, nil) })
	// A run that reaches nothing proves nothing.
	if !t.Failed() && ran >= 100 {
		for _, k := range []string{"elections", "resignations", "truncations", "snapshots loaded", "log starts moved", "voter sets", "pre-votes", "claims", "voters added", "voters removed", "disks replaced", "logs lost", "caught up", "kraft.version raised"} {
			if sum[k] == 0 {
				t.Errorf("no seed reached: %s", k)
			}
		}
	}
}

// sweep runs n seeds in parallel, or as many as -seeds says, and adds up their Stats. It runs every
// fiftieth seed twice to check that both runs are equal, and reruns a failed seed to obtain its
// last events.
func sweep(t *testing.T, n int, run func(seed uint64, trace func(string)) (*World, *RaftCluster, error)) (ran int, sum map[string]int) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	n = cmp.Or(*seedsFlag, n)
	if testing.Short() {
		n = min(n, 50)
	}
	began := time.Now()
	var (
		next atomic.Uint64
		wg   sync.WaitGroup
		mu   sync.Mutex // guards events, ran and sum
	)
	events := 0
	sum = make(map[string]int)
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for !t.Failed() && (*budgetFlag == 0 || time.Since(began) < *budgetFlag) {
				i := next.Add(1) - 1
				if i >= uint64(n) {
					return
				}
				seed := *firstFlag + i
				var trace func(string)
				if seed%50 == 0 {
					trace = func(string) {}
				}
				w, c, err := run(seed, trace)
				if err != nil {
					w, _, _ = run(seed, func(string) {})
					t.Errorf("seed %d: %v\nconfig: %v\n%s\nagain: go test ./internal/sim -run '%s$' -seed=%d", seed, err, c, strings.Join(w.Recent(), "\n"), t.Name(), seed)
					return
				}
				if seed%50 == 0 {
					if w2, _, err := run(seed, trace); err != nil || w2.Hash() != w.Hash() {
						t.Errorf("seed %d is not deterministic: %s, then %s (%v)", seed, w.Hash(), w2.Hash(), err)
					}
				}
				mu.Lock()
				ran++
				events += w.Events
				for k, v := range c.Stats {
					sum[k] += v
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	t.Logf("%d seeds of %d, %d events in %v: %v", ran, n, events, time.Since(began).Round(time.Millisecond), sum)
	return ran, sum
}
