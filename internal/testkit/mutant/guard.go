package mutant

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
)

// Guard is a mutant that one ordinary test must detect.
type Guard struct {
	Mutant
	Package, Test string // the package is below internal
}

var runGuards = flag.Bool("guards", false, "run each guard's test without the guard; takes minutes")

// TestGuards checks that each guard's test passes with the guard and fails without it. Unless
// -guards is set, it only checks that the edits still fit the code.
func TestGuards(t *testing.T, guards []Guard) {
	var mutants []Mutant
	for _, g := range guards {
		mutants = append(mutants, g.Mutant)
	}
	if _, err := overlay(mutants); err != nil {
		t.Fatal(err)
	}
	if !*runGuards {
		return
	}
	binaries := map[string]string{}
	for _, g := range guards {
		dir := tree.Path("internal/" + g.Package)
		if binaries[dir] == "" {
			binaries[dir] = build(t, dir, mutants)
		}
		for active, want := range map[string]string{"": "--- PASS: ", g.Name: "--- FAIL: "} {
			c := exec.CommandContext(t.Context(), binaries[dir], "-test.v", "-test.run=^"+g.Test+"$")
			c.Dir, c.Env = dir, append(os.Environ(), variable+"="+active)
			if out, _ := c.CombinedOutput(); !bytes.Contains(out, []byte(want+g.Test+" ")) {
				t.Errorf("%s (%s): want %s%s in:\n%s", g.Name, g.Rule, want, g.Test, out)
			}
		}
	}
}
