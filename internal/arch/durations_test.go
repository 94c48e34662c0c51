package arch

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDurationsSaturate finds time.Duration(n) * time.Unit where the type of n allows an overflow.
// Such numbers come from configs, options and requests, where the largest one means "never".
func TestDurationsSaturate(t *testing.T) {
	l, err := compiled()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range ours(t) {
		converts := func(name string) bool { return strings.Contains(read(t, p.path()+"/"+name), "time.Duration(") }
		if r := find(p.path()); r == nil || !strings.HasPrefix(p.path(), "internal/") || !slices.ContainsFunc(p.GoFiles, converts) ||
			strings.HasPrefix(p.path(), "internal/sim") || strings.HasPrefix(p.path(), "internal/testkit") {
			continue
		}
		for _, at := range overflows(t, p, l.exports) {
			t.Errorf("%s/%s: this product can overflow; use Of or Millis of internal/duration", p.path(), at)
		}
	}
	for product, want := range map[string]int{
		"time.Duration(long) * time.Millisecond":         1,
		"time.Second * (time.Duration(max(long, 0)))":    1,
		"2 * time.Duration(long) * time.Second":          1,
		"time.Duration(short) * time.Minute":             1,
		"time.Duration(short) * time.Second":             0,
		"time.Duration(30) * time.Hour":                  0,
		"time.Duration(long) * time.Duration(short) / 2": 0, // not a unit
	} {
		dir := t.TempDir()
		source := "package x\nimport \"time\"\nvar long int64\nvar short int32\nvar d = " + product
		if err := os.WriteFile(filepath.Join(dir, "x.go"), []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
		if got := overflows(t, &listed{ImportPath: "x", Dir: dir, GoFiles: []string{"x.go"}}, l.exports); len(got) != want {
			t.Errorf("found %d in %s", len(got), product)
		}
	}
}

var namesUnit = regexp.MustCompile(`\btime\.(Millisecond|Second|Minute|Hour)\b`)

// overflows returns the files and lines in which a converted number is multiplied by a unit, and
// may be too large for that.
func overflows(t *testing.T, p *listed, exports map[string]string) (places []string) {
	t.Helper()
	fset, files, info, err := typeCheck(p, exports)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		ast.Inspect(f, func(n ast.Node) bool {
			product, ok := n.(*ast.BinaryExpr)
			if !ok || product.Op != token.MUL || !namesUnit.MatchString(types.ExprString(product)) {
				return true
			}
			if unit, number := factors(info, product); unit == 1 || unit*number <= math.MaxInt64 {
				return true
			}
			at := fset.Position(n.Pos())
			places = append(places, fmt.Sprintf("%s:%d", filepath.Base(at.Filename), at.Line))
			return false
		})
	}
	return places
}

// factors returns the product of an expression's constant factors, and the largest product of the
// numbers that it converts.
func factors(info *types.Info, e ast.Expr) (unit, number float64) {
	if value := info.Types[e].Value; value != nil {
		unit, _ = constant.Float64Val(value)
		return math.Abs(unit), 1
	}
	switch e := ast.Unparen(e).(type) {
	case *ast.BinaryExpr:
		if e.Op == token.MUL {
			unitX, numberX := factors(info, e.X)
			unitY, numberY := factors(info, e.Y)
			return unitX * unitY, numberX * numberY
		}
	case *ast.CallExpr:
		if info.Types[e.Fun].IsType() {
			bytes := int64(8)
			if basic, ok := info.TypeOf(e.Args[0]).Underlying().(*types.Basic); ok {
				bytes = types.SizesFor("gc", "amd64").Sizeof(basic)
			}
			return 1, math.Exp2(float64(8 * bytes))
		}
	}
	return 1, 1
}
