package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestOneWayToWait finds helpers in tests that do the job of package wait. The benchmarks measure
// the time that they wait, so they have their own.
func TestOneWayToWait(t *testing.T) {
	for _, f := range files(t) {
		r := find(filepath.Dir(f))
		isTest := strings.HasSuffix(f, "_test.go") || (r != nil && r.class == tool && r.path != "highwatertest")
		if filepath.Ext(f) != ".go" || !isTest || strings.HasPrefix(f, "internal/testkit/wait/") || strings.HasPrefix(f, "test/perf/") {
			continue
		}
		for _, line := range pollingHelpers(t, read(t, f)) {
			t.Errorf("%s:%d: a loop that waits for a condition; use internal/testkit/wait", f, line)
		}
	}
	for body, want := range map[string]int{
		"for !done() { time.Sleep(1) }":           1,
		"for ; ; <-tick { if done() { return } }": 1,
		"for !done() { step() }":                  0, // simulated time
	} {
		if got := pollingHelpers(t, "package p\nfunc f(done func() bool) { "+body+" }"); len(got) != want {
			t.Errorf("found %d in %s", len(got), body)
		}
	}
}

var passesTime = regexp.MustCompile(`time\.Sleep\(|<-time\.After\(|\bpause\(|<-\s*(tick|\w+\.C\b)`)

// pollingHelpers returns the lines of the loops that let time pass, and call a condition which is
// an argument of their function.
func pollingHelpers(t *testing.T, source string) (lines []int) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var conditions []string
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			conditions = nil
		case *ast.Field:
			if f, ok := n.Type.(*ast.FuncType); ok && f.Params.NumFields() == 0 && f.Results.NumFields() > 0 {
				for _, name := range n.Names {
					conditions = append(conditions, name.Name+"()")
				}
			}
		case *ast.ForStmt:
			from := positions.Position(n.Pos())
			loop := source[from.Offset:positions.Position(n.End()).Offset]
			if passesTime.MatchString(loop) && slices.ContainsFunc(conditions, func(call string) bool { return strings.Contains(loop, call) }) {
				lines = append(lines, from.Line)
			}
		}
		return true
	})
	return lines
}
