package arch

import (
	"go/build/constraint"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// subjects lists the folders of internal, each with the folders below it. A package may import from
// its own folder, from those, and from everything below them. The table in table_test.go narrows
// this for each package.
var subjects = map[string]string{
	"base":        "",
	"security":    "base",
	"insight":     "base",
	"objstore":    "base",
	"transport":   "security insight",
	"client":      "security",
	"log":         "insight",
	"zookeeper":   "security insight",
	"partition":   "log transport",
	"quorum":      "log transport",
	"coordinator": "partition",
	"share":       "coordinator",
	"tiered":      "partition objstore",
	"standby":     "partition client",
	"cluster":     "standby zookeeper",
	"backup":      "standby objstore",
	"mirror":      "client",
	"api":         "cluster share tiered",
	"maintenance": "cluster quorum tiered",
	"observe":     "api maintenance mirror",
	"node":        "observe",
	"cli":         "node backup",
}

// base lists the folders that count as one subject, below all others.
const base = "invariant duration backoff kafka kerr codec config vfs schema record metadata quota java"

// callTable names the messages of all subjects, and any subject may send or serve them. A package
// that imports it doesn't get its imports.
const callTable = "internal/api/calls"

// subjectOf returns the subject of a package below the module's root, or "" if it has none.
func subjectOf(pkg string) string {
	if pkg == "docs" || pkg == "deploy/prometheus" { // they only embed files
		return "base"
	}
	rest, ok := strings.CutPrefix(pkg, "internal/")
	folder, _, _ := strings.Cut(rest, "/")
	if _, known := subjects[folder]; ok && known {
		return folder
	}
	if ok && slices.Contains(strings.Fields(base), folder) {
		return "base"
	}
	return ""
}

func mayUse(subject, other string) bool {
	return subject == other || slices.ContainsFunc(strings.Fields(subjects[subject]), func(s string) bool { return mayUse(s, other) })
}

// TestSubjects tests that no row of the table lets a package import from a higher subject.
func TestSubjects(t *testing.T) {
	for _, r := range packages {
		if r.class == tool || !strings.HasPrefix(r.path, "internal/") || strings.HasPrefix(r.path, "internal/testkit/") {
			continue
		}
		subject := subjectOf(r.path)
		if subject == "" {
			t.Errorf("%s belongs to no subject: move it into a folder that subjects lists", r.path)
			continue
		}
		for _, from := range strings.Fields(r.from) {
			if other := subjectOf(from); from != callTable && !mayUse(subject, other) {
				t.Errorf("%s may import %s, but %s is not below %s", r.path, from, other, subject)
			}
		}
	}
}

// TestTreeOnPage tests that the architecture's map has every folder, above those that it may
// import.
func TestTreeOnPage(t *testing.T) {
	_, page, _ := strings.Cut(read(t, "docs/ARCHITECTURE.md"), "```text\n")
	page, _, _ = strings.Cut(page, "```")
	var listed []string
	for line := range strings.Lines(page) {
		folders, _, _ := strings.Cut(line, "  ")
		listed = append(listed, strings.Fields(folders)...)
	}
	for _, folder := range slices.Concat(slices.Sorted(maps.Keys(subjects)), strings.Fields(base)) {
		at := slices.Index(listed, folder)
		if at < 0 && folder != "base" {
			t.Errorf("the tree in docs/ARCHITECTURE.md lacks %s", folder)
		}
		for _, above := range listed[:max(at, 0)] {
			if mayUse(folder, above) {
				t.Errorf("the tree in docs/ARCHITECTURE.md has %s above %s, which may import it", above, folder)
			}
		}
	}
}

// TestNoTwins tests that a package's name alone says which one is meant, as in a stack trace.
func TestNoTwins(t *testing.T) {
	first := map[string]string{}
	for _, l := range ours(t) {
		if l.Name == "main" || !strings.HasPrefix(l.path(), "internal/") {
			continue
		}
		if other, taken := first[l.Name]; taken {
			t.Errorf("%s and %s have the same name", other, l.path())
		}
		first[l.Name] = l.path()
	}
}

// TestTools tests that the packages of tools stay apart, and that only those which run a node
// import it.
func TestTools(t *testing.T) {
	buildsOn := map[string]string{"maintain": "admin", "dev": "serve"}
	for _, l := range ours(t) {
		name, isTool := strings.CutPrefix(l.path(), "internal/cli/")
		if l.path() == "highwatertest" && slices.ContainsFunc(l.Imports, func(imp string) bool { return strings.HasPrefix(imp+"/", module+"/internal/cli/") }) {
			t.Error("highwatertest imports from cli, which its users would have to compile")
		}
		if r := find(l.path()); r == nil || r.class == tool {
			continue
		}
		for _, imp := range l.Imports {
			if imp == module+"/internal/node" && name != "serve" {
				t.Errorf("%s imports node: only cli/serve may", l.path())
			}
			other, ok := strings.CutPrefix(imp, module+"/internal/cli/")
			if isTool && ok && other != "tool" && other != buildsOn[name] {
				t.Errorf("cli/%s imports cli/%s: move what they share to cli/tool or client", name, other)
			}
		}
	}
}

// onlyGo lists the black-box tests that need nothing but Go, and therefore have no build tag.
var onlyGo = []string{"test/compat/tools/golden_test.go", "test/security/guards_test.go",
	"test/upgrade/backup_test.go", "test/upgrade/formats_test.go", "test/upgrade/interfaces_test.go",
	"test/upgrade/killed_test.go", "test/upgrade/pair_test.go", "test/upgrade/upgrade_test.go"}

// TestTiers tests that go test ./... leaves out the other black-box tests, and that a tier runs
// them.
func TestTiers(t *testing.T) {
	ci := read(t, ".ci/run")
	for _, f := range files(t) {
		if !strings.HasPrefix(f, "test/") || !strings.HasSuffix(f, "_test.go") || slices.Contains(onlyGo, f) {
			continue
		}
		first, _, _ := strings.Cut(read(t, f), "\n")
		tags, err := constraint.Parse(first)
		if err != nil || tags.Eval(func(string) bool { return false }) {
			t.Errorf("%s: begin it with //go:build integration, or with //go:build system if it needs root", f)
			continue
		}
		if !slices.ContainsFunc([]string{"integration", "system"}, func(tier string) bool {
			return tags.Eval(func(tag string) bool { return tag == tier }) && strings.Contains(ci, "suite "+tier+" "+strings.TrimPrefix(path.Dir(f), "test/"))
		}) {
			t.Errorf("%s: no section of .ci/run runs it", f)
		}
	}
}
