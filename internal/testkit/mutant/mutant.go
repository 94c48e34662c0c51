package mutant

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// Mutant is a rule that is removed from the code.
type Mutant struct {
	Name  string
	Rule  string // for human readers
	Edits []Edit
	// Seed is a pinned seed, which must detect the mutant. If it is 0, Test searches for one.
	Seed uint64
}

// Edit consists of the path of a file below internal, a piece of its text, and the replacement. The
// text must occur exactly once in the bodies of the file's functions.
type Edit [3]string

// seeds limits how long a test searches for a seed that detects a mutant. For most mutants, it is
// one of the first five.
var seeds = flag.Int("mutants", 0, "how many seeds each mutant gets, such as 200; 0: only check that the edits fit the code")

// variable is the environment variable that selects the active mutant. The edited functions read it
// on each call.
const variable = "HIGHWATER_MUTANT"

// Test checks that every mutant is detected. run performs random operations on the code with the
// mutant name active, and returns an error if the code made a mistake. One of the seeds must detect
// the mutant, and must find no mistake without it.
//
// Test reruns the test t for each mutant in a separate process, so t should do nothing else. That
// takes minutes. Unless -mutants is set, it only checks that the edits still fit the code.
func Test(t *testing.T, mutants []Mutant, run func(name string, seed uint64) error) {
	if name := os.Getenv(variable); name != "" {
		try(t, mutants[slices.IndexFunc(mutants, func(m Mutant) bool { return m.Name == name })], run)
		return
	}
	if *seeds == 0 {
		if _, err := overlay(mutants); err != nil {
			t.Fatal(err)
		}
		return
	}
	args := []string{"-test.run=^" + t.Name() + "$", "-test.timeout=60m", fmt.Sprintf("-mutants=%d", *seeds)}
	binary := build(t, ".", mutants)
	for _, m := range mutants {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			c := exec.CommandContext(t.Context(), binary, args...)
			c.Env = append(os.Environ(), variable+"="+m.Name)
			out, err := c.CombinedOutput()
			if err != nil {
				t.Errorf("%v, without the rule: %s\n%s", err, m.Rule, out)
				return
			}
			t.Logf("%s", bytes.TrimSuffix(out, []byte("\nPASS\n")))
		})
	}
}

// try searches for a seed that detects this process's mutant.
func try(t *testing.T, m Mutant, run func(name string, seed uint64) error) {
	first, last := uint64(1), uint64(*seeds)
	if m.Seed != 0 {
		first, last = m.Seed, m.Seed
	}
	for seed := first; seed <= last; seed++ {
		err := run(m.Name, seed)
		if err == nil {
			continue
		}
		fmt.Printf("noticed by seed %d: %v\n", seed, err)
		t.Setenv(variable, "")
		if err := run(m.Name, seed); err != nil {
			t.Errorf("but the seed also fails without the mutant: %v", err)
		}
		return
	}
	if m.Seed != 0 {
		t.Errorf("the pinned seed %d did not notice, so it no longer meets its situation", m.Seed)
		return
	}
	t.Errorf("%d seeds did not notice", *seeds)
}

// build compiles the tests of the package in the directory pkg with all mutants, and returns the
// path of the binary.
func build(t *testing.T, pkg string, mutants []Mutant) string {
	t.Helper()
	files, err := overlay(mutants)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write := func(name string, text []byte) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	replace := map[string]string{}
	for path, text := range files {
		replace[path] = write(fmt.Sprintf("%d.go", len(replace)), []byte(text))
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(dir, "mutants.test")
	c := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay="+write("overlay.json", list), "-o", binary, pkg)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", c, err, out)
	}
	return binary
}
