package sim

// A pinned seed stands for a situation that the usual seeds seldom reach. Any change of the
// simulator or the product can move its run away from there, and it would still pass. So each seed
// comes with a proof: a counter that its run must raise, or a mutant that it must catch.

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// countedSeed is a pinned seed whose proof is a counter.
type countedSeed struct {
	run   simulation
	seed  uint64
	meets string // one of the Stats; see situations.go
	// excuses say why the run is held to less than all invariants. Any other excuse is an error,
	// because it may end the run before the situation has had its effect.
	excuses []Excuse
}

// failingEarly lets disks fail while voters still have no records.
func failingEarly(c *RaftConfig) {
	c.Storage, c.DiskErrorEvery, c.Chaos = true, 100*time.Millisecond, 3*time.Second
}

func countedSeeds() []countedSeed {
	return []countedSeed{
		{run: quorum(nil), seed: 1798715403, meets: newVoterLostLog},
		{run: quorum(failingEarly), seed: 13, meets: bootstrapUnread},

		{run: operated(nil), seed: 21, meets: outOfRangeInFlight},
		{run: operated(nil), seed: 902, meets: tailUncheckable},
		{run: operated(erasingEitherWay), seed: 53, meets: deletedRecordsBack},
		{run: operated(nil), seed: 1798701475, meets: unreachedNeeded},

		{run: tieredLoss, seed: 82, meets: searchMeetsLoss},

		{run: togetherSteadily, seed: 1831000396, meets: unwritableAgain},
		{run: togetherPlainly, seed: 1808900177, meets: preferredTooEarly},
		{run: togetherPlainly, seed: 1808900049, meets: rotDuringCopy},
		{run: togetherMildly, seed: 82, meets: copiesAtOnce},
		{run: togetherMildly, seed: 6999, meets: indexesRemoved},
		{run: togetherMildly, seed: 1800314072, meets: secondLogMoved, excuses: []Excuse{healedByOperator}},
	}
}

// mutantSeed is a pinned seed whose proof is a mutant. That suits a situation which only the code
// under test can recognize.
type mutantSeed struct {
	run        simulation
	seed       uint64
	name, rule string
	edit       mutant.Edit
}

func mutantSeeds() []mutantSeed {
	return []mutantSeed{
		{quorum(nil), 1798703048, "FetchesAroundPause", "a fetch before a long pause and one after it are no majority",
			mutant.Edit{"quorum/raft/leader.go", `!now.Before(l.checkQuorumAt); expired {`, `false; expired {`}},
		{operated(movingWithDeletions), 3000000255, "EndWithTooFew", "a reassignment doesn't end with fewer complete replicas than the partition has and needs",
			mutant.Edit{"cluster/controller/change.go", `b.guard.holds(b, replicas)`, `false`}},
		{togetherMildly, 1808407208, "OvertakenReport", "a new controller refuses a heartbeat that a newer one has overtaken",
			mutant.Edit{"cluster/liveness/machine.go", `l.report.missed = nil`, `l.report = report{}`}},
	}
}

// TestPinnedSeeds checks the counters. TestMutants checks the mutants.
func TestPinnedSeeds(t *testing.T) {
	for _, p := range countedSeeds() {
		t.Run(fmt.Sprint(p.seed), func(t *testing.T) {
			stats, excuses := runPinned(t, p.run, p.seed)
			if stats[p.meets] == 0 {
				t.Errorf("seed %d no longer meets its situation; find another with -find=%q", p.seed, p.meets)
			}
			if !slices.Equal(excuses, p.excuses) {
				t.Errorf("seed %d has the excuses %q, want %q", p.seed, excuses, p.excuses)
			}
		})
	}
	for _, p := range mutantSeeds() {
		t.Run(p.name, func(t *testing.T) { runPinned(t, p.run, p.seed) })
	}
}

// runPinned returns the Stats of a run, and its excuses. With -seed, it only traces that seed.
func runPinned(t *testing.T, run simulation, seed uint64) (map[string]int, []Excuse) {
	if *seedFlag == seed {
		traceSeed(t, run)
	}
	if *seedFlag != 0 {
		t.SkipNow()
	}
	w, c := checkSeed(t, run, seed)
	return c.Stats, w.excuses
}

// TestNoSeedWithoutProof refuses a seed outside the tables above. Scripts use seed 1.
func TestNoSeedWithoutProof(t *testing.T) {
	names, _ := filepath.Glob("*_test.go") // the pattern is valid
	files := token.NewFileSet()
	for _, name := range names {
		f, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(f) {
			if seed := literalSeed(n); seed != nil && seed.Value != "1" {
				t.Errorf("%v: seed %s needs a counter or a mutant; add it to a table in pinned_test.go", files.Position(seed.Pos()), seed.Value)
			}
		}
	}
}

// literalSeed returns the number with which a call begins a run, or nil.
func literalSeed(n ast.Node) *ast.BasicLit {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return nil
	}
	f, ok := call.Fun.(*ast.Ident)
	if !ok || !slices.Contains([]string{"NewWorld", "checkSeed", "runPinned"}, f.Name) {
		return nil
	}
	seed, _ := call.Args[len(call.Args)-1].(*ast.BasicLit)
	return seed
}
