package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestConditionsOnlyAsk finds statements in the header of an if that the condition doesn't ask
// about. A reader skips such a header, and misses the change of state in it.
func TestConditionsOnlyAsk(t *testing.T) {
	for _, f := range files(t) {
		if filepath.Ext(f) != ".go" {
			continue
		}
		for _, line := range hiddenStatements(t, read(t, f)) {
			t.Errorf("%s:%d: move the statement out of the if; a header only gets the result that its condition checks", f, line)
		}
	}
}

func TestHiddenStatementsAreFound(t *testing.T) {
	f := func(header string, want int) {
		t.Helper()
		if got := hiddenStatements(t, "package p\nfunc f() { if "+header+" {} }"); len(got) != want {
			t.Errorf("if %s: found %d statements, want %d", header, len(got), want)
		}
	}
	f("n := size(); n > 0", 0)
	f("err = sync(); err != nil", 0)
	f("s.file, err = open(); err != nil", 0)
	f("n, ok = sizes[name]; ok", 0)

	f("n := size(); s.n > 0", 1)
	f("s.impaired = true; late", 1)
	f("s.err = sync(); s.err != nil", 1)
	f("rest = rest[n:]; len(rest) == 0", 1)
	f("a, b = b, a; a > b", 1)
	f("n += 2; n > 9", 1)
	f("tick(); late", 1)
	f("late {} else if n++; n > 9", 1)
}

// hiddenStatements returns the lines of the headers whose statement is not a question.
func hiddenStatements(t *testing.T, source string) (lines []int) {
	t.Helper()
	positions, file := parse(t, source)
	ast.Inspect(file, func(n ast.Node) bool {
		if s, ok := n.(*ast.IfStmt); ok && s.Init != nil && !checksResult(s) {
			lines = append(lines, positions.Position(s.Pos()).Line)
		}
		return true
	})
	return lines
}

// checksResult reports whether the header sets a variable that the condition reads. An existing
// variable may only receive an error, or one of several results.
func checksResult(s *ast.IfStmt) bool {
	set, ok := s.Init.(*ast.AssignStmt)
	if !ok {
		return false
	}
	declares := set.Tok == token.DEFINE
	severalResults := len(set.Lhs) > len(set.Rhs)
	return slices.ContainsFunc(set.Lhs, func(e ast.Expr) bool {
		v, ok := e.(*ast.Ident)
		if !ok || !readsVariable(s.Cond, v.Name) {
			return false
		}
		oneError := len(set.Lhs) == 1 && strings.HasSuffix(strings.ToLower(v.Name), "err")
		return declares || severalResults || oneError
	})
}

func readsVariable(e ast.Expr, name string) (found bool) {
	ast.Inspect(e, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr: // a field of that name doesn't count
			found = found || readsVariable(n.X, name)
			return false
		case *ast.Ident:
			found = found || n.Name == name
		}
		return true
	})
	return found
}

// TestBrackets finds an && inside an || without brackets. Go knows which binds more tightly, but a
// reader who checks a decision about data should not have to.
func TestBrackets(t *testing.T) {
	for _, f := range files(t) {
		if filepath.Ext(f) != ".go" {
			continue
		}
		for _, line := range bareAnds(t, read(t, f)) {
			t.Errorf("%s:%d: put brackets around the && inside the ||, or give it a name", f, line)
		}
	}
}

func TestBareAndsAreFound(t *testing.T) {
	f := func(condition string, want int) {
		t.Helper()
		if got := bareAnds(t, "package p\nvar v = "+condition); len(got) != want {
			t.Errorf("%s: found %d, want %d", condition, len(got), want)
		}
	}
	f("a || b || c", 0)
	f("a && (b || c)", 0)
	f("(a && b) || !(c && d)", 0)

	f("a && b || c", 1)
	f("a || b && c && d || e", 1)
	f("a && b || c && d", 2)
	f("f((a || b && c) && d)", 1)
}

// bareAnds returns the line of each && that is an operand of an ||.
func bareAnds(t *testing.T, source string) (lines []int) {
	t.Helper()
	positions, file := parse(t, source)
	for n := range ast.Preorder(file) {
		or, ok := n.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				lines = append(lines, positions.Position(and.OpPos).Line)
			}
		}
	}
	return lines
}

func parse(t *testing.T, source string) (*token.FileSet, *ast.File) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return positions, file
}
