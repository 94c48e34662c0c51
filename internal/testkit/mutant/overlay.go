package mutant

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/testkit/tree"
)

// overlay returns the text of each file that the mutants require, by its path in the source tree.
func overlay(mutants []Mutant) (map[string]string, error) {
	files := map[string]string{}
	var errs []error
	for _, m := range mutants {
		for _, e := range m.Edits {
			path := tree.Path("internal/" + e[0])
			if _, done := files[path]; done {
				continue
			}
			src, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("mutant %s: %w", m.Name, err)
			}
			text, name, err := addMutants(e[0], path, string(src), mutants)
			errs = append(errs, err)
			files[path] = text
			// Each package gets its own function, so that no file needs another import.
			files[filepath.Join(filepath.Dir(path), "mutant.go")] = fmt.Sprintf(
				"package %s\n\nimport \"os\"\n\nfunc isMutant(name string) bool { return os.Getenv(%q) == name }\n", name, variable)
		}
	}
	return files, errors.Join(errs...)
}

// addMutants returns the source text src of a file with the mutants inserted, and the name of its
// package. A function that a mutant edits gets a second body:
//
//	func f() int {
//		if isMutant("Name") {
//			// the body with the edits
//		}
//		// the body as it is
//	}
func addMutants(file, path, src string, mutants []Mutant) (text, name string, err error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, src, parser.SkipObjectResolution)
	if err != nil {
		return "", "", err
	}
	type function struct {
		body    string
		begin   token.Position
		results bool
	}
	var functions []function
	for _, d := range f.Decls {
		if d, ok := d.(*ast.FuncDecl); ok && d.Body != nil {
			begin := fset.Position(d.Body.Lbrace + 1)
			functions = append(functions, function{src[begin.Offset:fset.Position(d.Body.Rbrace).Offset], begin, d.Type.Results != nil})
		}
	}
	var errs []error
	for _, m := range mutants {
		for _, e := range m.Edits {
			n := 0
			for _, fn := range functions {
				n += strings.Count(fn.body, e[1])
			}
			if e[0] == file && n != 1 {
				errs = append(errs, fmt.Errorf("mutant %s must be adapted to new code: the functions of internal/%s contain this text %d times, not once:\n%s", m.Name, file, n, e[1]))
			}
		}
	}
	var out strings.Builder
	copied := 0 // how much of src has been copied to out
	for _, fn := range functions {
		out.WriteString(src[copied:fn.begin.Offset])
		copied = fn.begin.Offset
		for _, m := range mutants {
			edited := fn.body
			for _, e := range m.Edits {
				if e[0] == file {
					edited = strings.Replace(edited, e[1], e[2], 1)
				}
			}
			if edited == fn.body {
				continue
			}
			// The compiler reports the mutant if it finds an error in the edited body.
			fmt.Fprintf(&out, "if isMutant(%q) {/*line %s, mutant %s:%d:%d*/%s\n", m.Name, path, m.Name, fn.begin.Line, fn.begin.Column, edited)
			if !fn.results {
				out.WriteString("return\n")
			}
			fmt.Fprintf(&out, "};/*line %s*/", fn.begin)
		}
	}
	out.WriteString(src[copied:])
	return out.String(), f.Name.Name, errors.Join(errs...)
}
