package arch

import (
	"encoding/json"
	"go/ast"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notStored has the folders and types, below internal, that look stored and need no golden value.
var notStored = []string{
	// output, and the user's input
	"cli", "config", "maintenance/clusterview", "maintenance/fsck", "maintenance/safety", "mirror.GroupMove",
	"mirror.Missing", "mirror.Move", "mirror.OffsetMove", "mirror/mirrorloop.PartitionStatus",
	"mirror/mirrorloop.Status", "mirror/mirrorloop.OpenTransaction", "node.Budget", "quota/budget", "objstore.Access", "zookeeper/rollback",
	"maintenance/manifest", "maintenance/preview",
	// only sent
	"observe", "insight/isrchanges", "insight/timeline", "insight/arrival", "insight/lag",
	"quota/admission", "insight/activity", "insight/charts", "zookeeper/zkclient", "metadata/topicrules",
	"kafka/extension.DurabilityReport", "kafka/extension.SlowSyncs", "kafka/extension.StoresQuery", "kafka/extension.RefusedStore",
	// only in memory
	"zookeeper/zktree.fields", "zookeeper/zktree.quotaDir",
	"backup/archive.Listed", "tiered/aiven.layout", "tiered/aiven.sealer",
	"log/storage.scrubFile",
	// a step between a pinned type and its bytes
	"mirror.Record", "log/logfile.resumeHeader", "tiered.Record",
	// holds a cipher; TestVersion1 and TestBackups read what it has sealed
	"backup/archive.envelope",
	// not part of the product
	"schema/gen", "sim", "testkit",
}

// TestStoredTypes refuses a stored type that has no golden value. Package pin checks the values.
func TestStoredTypes(t *testing.T) {
	l, err := compiled()
	if err != nil {
		t.Fatal(err)
	}
	pinned, needless := pinnedTypes(t), slices.Clone(notStored)
	excused := func(name string) bool {
		for ; name != "."; name = path.Dir(name) {
			if slices.Contains(notStored, name) {
				needless = slices.DeleteFunc(needless, func(n string) bool { return n == name })
				return true
			}
		}
		return false
	}
	for _, p := range ours(t) {
		pkg, internal := strings.CutPrefix(p.path(), "internal/")
		mayStore := func(name string) bool {
			return formatFile.MatchString(name) || encodes.MatchString(read(t, p.path()+"/"+name))
		}
		if !internal || !slices.ContainsFunc(p.GoFiles, mayStore) || excused(pkg) {
			continue
		}
		for _, name := range storedTypes(t, p, l.exports) {
			home, _, _ := strings.Cut(name, ".")
			if !pinned[name] && !excused(home) && !excused(name) {
				t.Errorf("%s has no golden value: add it to a TestFormats and run make formats, or list it in notStored", name)
			}
		}
	}
	for _, name := range needless {
		t.Errorf("notStored needn't list %s", name)
	}
}

func TestSignsOfStoredTypes(t *testing.T) {
	l, err := compiled()
	if err != nil {
		t.Fatal(err)
	}
	f := func(file, source string, want ...string) {
		t.Helper()
		p := &listed{ImportPath: module + "/internal/x", Dir: t.TempDir(), GoFiles: []string{file, "other.go"}}
		for name, text := range map[string]string{file: source, "other.go": "type Other struct{ A int }"} {
			if err := os.WriteFile(filepath.Join(p.Dir, name), []byte("package x\n"+text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got := storedTypes(t, p, l.exports); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", source, got, want)
		}
	}
	f("x.go", "type T struct{ A int }")
	f("x.go", "type T struct{ A int `json:\"a\"` }", "x.T")
	f("x.go", `import "encoding/json"; var _, _ = json.Marshal([]*Other{})`, "x.Other")
	f("x.go", `import "encoding/binary"; var _, _ = binary.Append(nil, binary.BigEndian, Other{})`, "x.Other")
	f("format_x.go", "type T struct{ A int }", "x.T")
	f("format.go", "func DecodeOther([]byte) []Other { return nil }", "x.Other")
}

var (
	formatFile  = regexp.MustCompile(`^format(_\w+)?\.go$`)
	encodes     = regexp.MustCompile(`json:"|"encoding/json"|binary\.(Append|Encode|Write)\(`)
	encoderName = regexp.MustCompile(`^json\.(Marshal|NewEncoder\(.*\)\.Encode)|\b(put|to)JSON$|^binary\.(Append|Encode|Write)$`)
	decoderName = regexp.MustCompile(`^([dD]ecode|Parse)`)
)

// storedTypes returns the structs that have a JSON tag or go to encoding/json or encoding/binary,
// and those that a format file declares or decodes.
func storedTypes(t *testing.T, p *listed, exports map[string]string) (names []string) {
	t.Helper()
	_, files, info, err := typeCheck(p, exports)
	if err != nil {
		t.Fatal(err)
	}
	tagged := func(f *ast.Field) bool { return f.Tag != nil && strings.Contains(f.Tag.Value, `json:"`) }
	for i, f := range files {
		inFormatFile := formatFile.MatchString(p.GoFiles[i])
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok && (inFormatFile || slices.ContainsFunc(s.Fields.List, tagged)) {
					names = append(names, strings.TrimPrefix(p.path(), "internal/")+"."+n.Name.Name)
				}
			case *ast.FuncDecl:
				if inFormatFile && decoderName.MatchString(n.Name.Name) && n.Type.Results != nil {
					for _, result := range n.Type.Results.List {
						names = appendStruct(names, info.TypeOf(result.Type))
					}
				}
			case *ast.CallExpr:
				if encoderName.MatchString(types.ExprString(n.Fun)) {
					for _, arg := range n.Args {
						names = appendStruct(names, info.TypeOf(arg))
					}
				}
			}
			return true
		})
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// appendStruct appends the name of t, or of its elements, if that is one of our structs.
func appendStruct(names []string, t types.Type) []string {
	if container, ok := t.Underlying().(interface{ Elem() types.Type }); ok {
		return appendStruct(names, container.Elem())
	}
	_, isStruct := t.Underlying().(*types.Struct)
	if name, own := strings.CutPrefix(types.Unalias(t).String(), module+"/internal/"); own && isStruct {
		return append(names, name)
	}
	return names
}

// pinnedTypes returns the types of the golden files.
func pinnedTypes(t *testing.T) map[string]bool {
	pinned := map[string]bool{}
	for _, f := range files(t) {
		dir, _, isGolden := strings.Cut(f, "/testdata/formats-")
		if !isGolden {
			continue
		}
		if test := read(t, dir+"/formats_test.go"); !strings.Contains(test, "pin.Check(") || strings.Contains(test, "//go:build") {
			t.Errorf("a plain go test doesn't check %s", f)
		}
		var golden struct{ Types []string }
		if err := json.Unmarshal([]byte(read(t, f)), &golden); err != nil {
			t.Fatalf("%s: %v", f, err)
		}
		for _, name := range golden.Types {
			pinned[name] = true
		}
	}
	return pinned
}
