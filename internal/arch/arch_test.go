package arch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
)

const module = "github.com/highwater/highwater"

// listed is the output of `go list` for a package.
type listed struct {
	ImportPath, Dir, Name, Export      string
	Standard                           bool
	GoFiles, TestGoFiles, XTestGoFiles []string
	Imports, TestImports, XTestImports []string
	Error                              *struct{ Err string }
}

func (l *listed) path() string {
	return strings.TrimPrefix(strings.TrimPrefix(l.ImportPath, module), "/")
}

// compiled returns every package in the module and, in exports, the compiled form of everything
// they import.
var compiled = sync.OnceValues(func() (t struct {
	ours    []*listed
	exports map[string]string
}, err error) {
	c := exec.Command("go", "list", "-e", "-buildvcs=false", "-tags=integration,system", "-deps", "-export", "-json=ImportPath,Dir,Name,Export,Standard,GoFiles,TestGoFiles,XTestGoFiles,Imports,TestImports,XTestImports,Error", "./...", "maps", "slices", "time", "sync", "math/rand/v2")
	c.Dir = tree.Path(".")
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return t, fmt.Errorf("go list: %w\n%s", err, stderr.String())
	}
	t.exports = map[string]string{}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		l := new(listed)
		if err := d.Decode(l); errors.Is(err, io.EOF) {
			return t, nil
		} else if err != nil {
			return t, err
		}
		t.exports[l.ImportPath] = l.Export
		if l.ImportPath == module || strings.HasPrefix(l.ImportPath, module+"/") {
			t.ours = append(t.ours, l)
		}
	}
})

func ours(t *testing.T) []*listed {
	t.Helper()
	l, err := compiled()
	if err != nil {
		t.Fatal(err)
	}
	if len(l.ours) < 5 {
		t.Fatalf("go list finds only %d packages", len(l.ours))
	}
	return l.ours
}

func find(path string) *row {
	for i := range packages {
		if packages[i].path == path {
			return &packages[i]
		}
	}
	return nil
}

// reach returns every package that the row may import.
func (r *row) reach() map[string]bool {
	all := map[string]bool{}
	var add func(names string)
	add = func(names string) {
		for _, n := range strings.Fields(names) {
			parent, deep := strings.CutSuffix(n, "/...")
			for i := range packages {
				p := packages[i].path
				if (p == n || (deep && (p == parent || strings.HasPrefix(p, parent+"/")))) && !all[p] {
					all[p] = true
					if p != callTable {
						add(packages[i].from)
					}
				}
			}
		}
	}
	add(r.from)
	if !slices.Contains(strings.Fields(ground), r.path) && !strings.HasPrefix(r.path, "test/") {
		add(ground)
	}
	return all
}

// allowed reports whether a package of class c may import one of class d.
func allowed(c, d class) bool {
	switch c {
	case pure:
		return d == pure
	case deterministic:
		return d == pure || d == deterministic
	case live:
		return d != tool
	default:
		return true
	}
}

// TestTable checks the table itself. Every name in it should have a row, and no package should
// import itself, not even indirectly.
func TestTable(t *testing.T) {
	for i := range packages {
		r := &packages[i]
		for _, n := range strings.Fields(r.from + " " + ground) {
			if find(strings.TrimSuffix(n, "/...")) == nil {
				t.Errorf("%s may import %s, which has no row", r.path, n)
			}
		}
		if r.reach()[r.path] {
			t.Errorf("%s may import itself", r.path)
		}
	}
}

// TestImports compares the imports of all non-test files with the table.
func TestImports(t *testing.T) {
	for _, l := range ours(t) {
		r := find(l.path())
		if r == nil {
			t.Errorf("package %s is unknown: give it a row in internal/arch/table_test.go, with its class and what it may import", l.path())
			continue
		}
		may := r.reach()
		for _, imp := range l.Imports {
			if own, ok := strings.CutPrefix(imp, module+"/"); ok {
				switch other := find(own); {
				case other == nil:
				case !may[own]:
					t.Errorf("%s imports %s, which the table does not allow", r.path, own)
				case !allowed(r.class, other.class):
					t.Errorf("%s (%s) imports %s (%s)", r.path, r.class, own, other.class)
				}
				continue
			}
			if slices.Contains([]string{"os", "os/exec", "os/signal", "os/user", "net", "net/http", "syscall", "golang.org/x/sys/unix", "io/ioutil"}, imp) &&
				r.class != tool && !slices.Contains(seesWorld, r.path) && exceptions[r.path+" "+imp] == "" {
				t.Errorf("%s imports %s: only %s may", r.path, imp, strings.Join(seesWorld, ", "))
			}
			for dep, who := range outside {
				if (imp == dep || strings.HasPrefix(imp, dep+"/")) && r.class != tool && !slices.Contains(who, r.path) {
					t.Errorf("%s imports %s: only %s may", r.path, imp, strings.Join(who, ", "))
				}
			}
		}
		for _, imp := range slices.Concat(l.TestImports, l.XTestImports) {
			if own, ok := strings.CutPrefix(imp, module+"/"); ok && strings.HasPrefix(own, "test/") && !strings.HasPrefix(r.path, "test/") {
				t.Errorf("tests of %s import %s: a test beside the code needs no process", r.path, own)
			}
		}
	}
}

// banned contains the imports and functions that a class may not use. "*" stands for everything in
// a package.
var banned = map[class]map[string]string{
	pure: {
		"sync": "*", "sync/atomic": "*", "math/rand": "*", "crypto/rand": "*", "log": "*", "log/slog": "*", "runtime": "*", "context": "*", "io/fs": "*", "unsafe": "*",
		"time":         clock,
		"math/rand/v2": globalRandom,
	},
	deterministic: {
		"math/rand": "*", "crypto/rand": "*", "log": "*", "log/slog": "*", "context": "*",
		"time":         clock,
		"math/rand/v2": globalRandom,
	},
}

const (
	clock        = "Now Since Until Sleep After AfterFunc Tick NewTimer NewTicker"
	globalRandom = "Int IntN Int32 Int32N Int64 Int64N Uint Uint32 Uint32N Uint64 Uint64N UintN Float32 Float64 ExpFloat64 NormFloat64 N Perm Shuffle"
)

// exceptions lists the banned imports that a package is nevertheless allowed to use, with the
// reasons.
var exceptions = map[string]string{
	"internal/vfs/memfs syscall":     "the errors that a real disk returns",
	"internal/vfs syscall":           "numbers of errors, to tell a full disk from a broken one",
	"internal/tiered/remote context": "only passed on to the store and the catalogue",
	"internal/codec sync":            "pools of compressors; a pool's content reaches no result",
	"internal/tiered context":        "only in the signatures of Store",

	"internal/tiered/readcache context": "only passed on to the store and to waits",
}

// orderMark must be in a comment on the same line as a range over a map, or on the line before it.
// The comment explains why the order doesn't matter.
const orderMark = "any order"

// TestPurity checks the code of P and D packages: statements, functions and, in P packages, ranges
// over maps.
func TestPurity(t *testing.T) {
	l, err := compiled()
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for _, p := range l.ours {
		r := find(p.path())
		if r == nil || (r.class != pure && r.class != deterministic) {
			continue
		}
		if p.Error != nil {
			t.Errorf("%s: %s", r.path, p.Error.Err)
			continue
		}
		seen++
		for _, bad := range impurities(t, p, r.class, r.path, l.exports) {
			t.Error(bad)
		}
	}
	if seen < 3 {
		t.Errorf("only %d pure and deterministic packages found", seen)
	}
}

// typeCheck parses a package, and finds the types of its expressions.
func typeCheck(p *listed, exports map[string]string) (*token.FileSet, []*ast.File, *types.Info, error) {
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, nil, nil, err
		}
		files = append(files, f)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	conf := types.Config{Importer: importer.ForCompiler(fset, "gc", func(imp string) (io.ReadCloser, error) {
		f := exports[imp]
		if f == "" {
			return nil, fmt.Errorf("no compiled form of %s", imp)
		}
		return os.Open(f)
	})}
	_, err := conf.Check(p.ImportPath, fset, files, info)
	return fset, files, info, err
}

func impurities(t *testing.T, p *listed, c class, path string, exports map[string]string) (bad []string) {
	t.Helper()
	fset, files, info, err := typeCheck(p, exports)
	if err != nil {
		return []string{fmt.Sprintf("%s: %v", path, err)}
	}
	say := func(n ast.Node, format string, args ...any) {
		at := fset.Position(n.Pos())
		bad = append(bad, fmt.Sprintf("%s/%s:%d: (%s) %s", path, filepath.Base(at.Filename), at.Line, c, fmt.Sprintf(format, args...)))
	}
	for _, f := range files {
		marked := map[int]bool{}
		for _, g := range f.Comments {
			for _, c := range g.List {
				if strings.Contains(c.Text, orderMark) {
					line := fset.Position(c.End()).Line
					marked[line], marked[line+1] = true, true
				}
			}
		}
		for _, imp := range f.Imports {
			name := strings.Trim(imp.Path.Value, `"`)
			if banned[c][name] == "*" && exceptions[path+" "+name] == "" {
				say(imp, "imports %s", name)
			}
		}
		sorted := map[ast.Node]bool{} // maps.Keys(m) passed to slices.Sorted
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				say(n, "go statement")
			case *ast.SelectStmt:
				if c == pure {
					say(n, "select statement")
				}
			case *ast.ChanType:
				if c == pure {
					say(n, "channel")
				}
			case *ast.RangeStmt:
				if _, isMap := info.TypeOf(n.X).Underlying().(*types.Map); isMap && c == pure && n.Key != nil && !marked[fset.Position(n.Pos()).Line] {
					say(n, "range over a map: sort the keys, or say in a comment with the words %q why the order reaches no result", orderMark)
				}
			case *ast.CallExpr:
				if pkg, fn := callee(info, n); (pkg == "slices" && strings.HasPrefix(fn, "Sorted")) || (pkg == "maps" && fn == "Collect") {
					for _, a := range n.Args {
						sorted[a] = true
					}
				} else if pkg == "maps" && slices.Contains([]string{"Keys", "Values", "All"}, fn) && c == pure && !sorted[n] && !marked[fset.Position(n.Pos()).Line] {
					say(n, "maps.%s: hand it to slices.Sorted, or say in a comment with the words %q why the order reaches no result", fn, orderMark)
				}
			case *ast.Ident:
				o := info.Uses[n]
				if o == nil || o.Pkg() == nil || o.Parent() != o.Pkg().Scope() {
					break
				}
				if names := banned[c][o.Pkg().Path()]; names != "*" && slices.Contains(strings.Fields(names), o.Name()) {
					say(n, "uses %s.%s", o.Pkg().Path(), o.Name())
				}
			}
			return true
		})
	}
	return bad
}

// callee returns the package and name of a called function from another package.
func callee(info *types.Info, c *ast.CallExpr) (pkg, name string) {
	fun := c.Fun
	if i, ok := fun.(*ast.IndexExpr); ok {
		fun = i.X
	}
	if s, ok := fun.(*ast.SelectorExpr); ok {
		if o := info.Uses[s.Sel]; o != nil && o.Pkg() != nil {
			return o.Pkg().Path(), o.Name()
		}
	}
	return "", ""
}

// TestPurityFinds tests that impurities finds everything it should.
func TestPurityFinds(t *testing.T) {
	l, err := compiled()
	if err != nil {
		t.Fatal(err)
	}
	find := func(c class, want, src string) {
		t.Helper()
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "x.go"), []byte("package x\n"+src), 0o644); err != nil {
			t.Fatal(err)
		}
		bad := impurities(t, &listed{ImportPath: "x", Dir: dir, GoFiles: []string{"x.go"}}, c, "x", l.exports)
		if got := strings.Join(bad, "\n"); (want == "" && got != "") || !strings.Contains(got, want) {
			t.Errorf("%s\nfound %q, want %q", src, got, want)
		}
	}
	find(pure, "go statement", "func f() { go f() }")
	find(deterministic, "go statement", "func f() { go f() }")
	find(pure, "select", "func f() { select {} }")
	find(pure, "channel", "var c chan int")
	find(deterministic, "", "var c chan int")
	find(pure, "time.Now", "import \"time\"\nvar now = time.Now")
	find(deterministic, "time.Sleep", "import t \"time\"\nfunc f() { t.Sleep(1) }")
	find(pure, "", "import \"time\"\nfunc f(a, b time.Time) bool { return a.After(b) }")
	find(pure, "imports sync", "import \"sync\"\nvar m sync.Mutex")
	find(deterministic, "", "import \"sync\"\nvar m sync.Mutex")
	find(pure, "math/rand/v2.IntN", "import \"math/rand/v2\"\nvar x = rand.IntN(3)")
	find(pure, "", "import \"math/rand/v2\"\nfunc f(r *rand.Rand) int { return r.IntN(3) }")
	find(pure, "range over a map", "type m map[int]int\nfunc f(x m) (s int) { for k := range x { s = k }; return }")
	find(pure, "", "func f(x map[int]int) (s int) {\n\t// Any sum: any order gives the same.\n\tfor k := range x { s += k }\n\treturn\n}")
	find(pure, "", "func f(x map[int]int) (s int) {\n\tfor range x { s++ }\n\treturn\n}")
	find(pure, "maps.Keys", "import \"maps\"\nfunc f(x map[int]int) { for range maps.Keys(x) {} }")
	find(pure, "", "import (\"maps\"; \"slices\")\nfunc f(x map[int]int) []int { return slices.Sorted(maps.Keys(x)) }")
}

// TestPackageDocs tests that every package has exactly one package comment, which starts in the
// conventional way.
func TestPackageDocs(t *testing.T) {
	for _, l := range ours(t) {
		docs := 0
		for _, name := range slices.Concat(l.GoFiles, l.TestGoFiles) {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(l.Dir, name), nil, parser.ParseComments|parser.PackageClauseOnly)
			if errors.Is(err, os.ErrNotExist) {
				continue // deleted since go list ran
			} else if err != nil {
				t.Error(err)
				continue
			}
			if f.Doc == nil {
				continue
			}
			docs++
			want := "Package " + l.Name + " "
			if l.Name == "main" {
				want = "Command "
			}
			if !strings.HasPrefix(f.Doc.Text(), want) {
				t.Errorf("%s/%s: the package comment does not begin with %q", l.path(), name, want)
			}
		}
		if docs != 1 && len(l.GoFiles) > 0 {
			t.Errorf("%s has %d package comments: want one, in doc.go", l.path(), docs)
		}
	}
}

// files returns the slash-separated paths of all files in the project, relative to its root. It
// leaves out what .gitignore lists, but needs neither git nor a repository.
func files(t *testing.T) (all []string) {
	t.Helper()
	ignored := append(strings.Fields(read(t, ".gitignore")), ".git")
	err := fs.WalkDir(os.DirFS(tree.Path(".")), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		skip := slices.ContainsFunc(ignored, func(pattern string) bool {
			match, _ := path.Match(strings.TrimSuffix(pattern, "/"), d.Name())
			return match || pattern == "/"+name+"/"
		})
		switch {
		case skip && d.IsDir():
			return fs.SkipDir
		case !skip && d.Type().IsRegular():
			all = append(all, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(tree.Path(name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

var (
	systems       = strings.Fields("aix android darwin dragonfly freebsd hurd illumos ios js linux nacl netbsd openbsd plan9 solaris wasip1 windows zos")
	architectures = strings.Fields("386 amd64 arm arm64 loong64 mips mipsle mips64 mips64le ppc64 ppc64le riscv64 s390x wasm sparc64 riscv sparc ppc s390 armbe arm64be")
)

// TestFileNames checks the names and sizes of Go files. Go should not exclude a file from the build
// because of its name, unless that is intended. A numbered file in internal/api should have the key
// of an API and Kafka's name for it. No file should be too long to read in one sitting.
func TestFileNames(t *testing.T) {
	api := map[string]string{} // "19" → "create_topics"
	table, err := os.ReadFile(tree.Path("testdata/tables/apis.tsv"))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(table)), "\n")[1:] {
		cells := strings.Split(line, "\t")
		api[fmt.Sprintf("%02s", cells[0])] = snake(cells[1])
	}
	if api["19"] != "create_topics" || api["00"] != "produce" {
		t.Fatalf("table of APIs: 19 is %q, 0 is %q", api["19"], api["00"])
	}
	numbered := regexp.MustCompile(`^(\d+)_(\w+?)(_test)?\.go$`)
	for _, f := range files(t) {
		dir, base := filepath.Dir(f), filepath.Base(f)
		if !strings.HasSuffix(base, ".go") || strings.Contains(f, "testdata/") {
			continue
		}
		if base[0] == '_' || base[0] == '.' {
			t.Errorf("%s: Go does not see a file of such a name", f)
		}
		words := strings.Split(strings.TrimSuffix(strings.TrimSuffix(base, ".go"), "_test"), "_")
		if last := words[len(words)-1]; len(words) > 1 && (slices.Contains(systems, last) || slices.Contains(architectures, last)) && !slices.Contains(platformFiles, dir) {
			t.Errorf("%s: Go builds it only on %s; if that is meant, list its package in platformFiles", f, last)
		}
		body, err := os.ReadFile(tree.Path(f))
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(dir+"/", "internal/cli/") && strings.HasSuffix(base, "_test.go") && !bytes.Contains(body, []byte(`"testing"`)) {
			t.Errorf("%s: Go takes it for a test, and it tests nothing", f)
		}
		if n := bytes.Count(body, []byte("\n")); n > 1000 && !strings.HasPrefix(base, "zz_generated_") {
			t.Errorf("%s has %d lines: look for a seam (a role, a phase, a format)", f, n)
		}
		if dir == "internal/api" && base[0] >= '0' && base[0] <= '9' {
			m := numbered.FindStringSubmatch(base)
			if m == nil || api[m[1]] == "" || (m[2] != api[m[1]] && !strings.HasPrefix(m[2], api[m[1]]+"_")) {
				t.Errorf("%s: want KEY_name.go or KEY_name_part.go as Kafka names the API, e.g. 19_%s.go", f, api["19"])
			} else if _, err := os.Stat(filepath.Join(tree.Path("."), dir, m[1]+"_"+api[m[1]]+".go")); err != nil {
				t.Errorf("%s: there is no %s_%s.go, where one looks first", f, m[1], api[m[1]])
			}
		}
	}
}

func snake(name string) string {
	var b strings.Builder
	for i, r := range name {
		if r >= 'A' && r <= 'Z' {
			if i > 0 {
				b.WriteByte('_')
			}
			r += 'a' - 'A'
		}
		b.WriteRune(r)
	}
	return b.String()
}

// foreign matches paths on the development machines and hosts of package registries, since both are
// different for people building the project elsewhere. The expression is written so that this file
// does not match itself.
var foreign = regexp.MustCompile(`(?:^|[^\w.~}-])/(?:wor[k]|far[m]|roo[t]|tmp/h[w])/|proxy\.golan[g]|npmj[s]\.|repo1?\.mave[n]|mave[n]\.apache\.org/maven2|deb\.debia[n]|pyp[i]\.org|pythonhoste[d]|crate[s]\.io/api`)

// TestWords tests that no file contains a machine-specific path or a registry host.
func TestWords(t *testing.T) {
	for _, f := range files(t) {
		if slices.Contains([]string{".sum", ".gz"}, filepath.Ext(f)) {
			continue
		}
		body, err := os.ReadFile(tree.Path(f))
		if err != nil {
			t.Fatal(err)
		}
		if bytes.IndexByte(body[:min(len(body), 8000)], 0) >= 0 {
			continue // not text
		}
		for i, line := range bytes.Split(body, []byte("\n")) {
			if m := foreign.Find(line); m != nil {
				t.Errorf("%s:%d names %q", f, i+1, m)
			}
		}
	}
	for _, bad := range []string{"cd /" + "work/main", `"/` + `root/x"`, "https://" + "pypi" + ".org/simple"} {
		if !foreign.MatchString(bad) {
			t.Errorf("%q is not found", bad)
		}
	}
	for _, good := range []string{"testdata/work/x", "{DIR}/root/", "a/work/"} {
		if foreign.MatchString(good) {
			t.Errorf("%q is found", good)
		}
	}
}
