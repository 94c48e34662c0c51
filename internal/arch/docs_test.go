package arch

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
)

var (
	fenced  = regexp.MustCompile("(?s)```.*?```")
	link    = regexp.MustCompile(`\]\(([^):\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	dropped = regexp.MustCompile(`[^\pL\pN _-]`)
	goFile  = regexp.MustCompile("`([\\w/]+\\.go)`")
)

// pages returns the text of each Markdown file, without its blocks of code.
func pages(t *testing.T) map[string]string {
	all := map[string]string{}
	for _, f := range files(t) {
		if strings.HasSuffix(f, ".md") {
			all[f] = fenced.ReplaceAllString(read(t, f), "")
		}
	}
	return all
}

// TestLinks tests that each link leads to a file and a heading, and that each page in docs has a
// link from another one.
func TestLinks(t *testing.T) {
	all, linked := pages(t), map[string]bool{}
	for name, text := range all {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			target := name
			if file != "" {
				target = path.Join(path.Dir(name), file)
				linked[target] = true
			}
			if _, err := os.Stat(tree.Path(target)); err != nil {
				t.Errorf("%s links to %s, which doesn't exist", name, m[1])
			} else if anchor != "" && !slices.Contains(anchors(all[target]), anchor) {
				t.Errorf("%s links to %s, which has no such heading", name, m[1])
			}
		}
	}
	for name := range all {
		if strings.HasPrefix(name, "docs/") && !linked[name] {
			t.Errorf("no page links to %s", name)
		}
	}
}

// anchors returns the names that GitHub gives to a page's headings.
func anchors(text string) (names []string) {
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		names = append(names, strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return names
}

// TestNamedFiles tests that the Go files which the pages name exist. A page may leave out the
// leading folders.
func TestNamedFiles(t *testing.T) {
	existing := files(t)
	for name, text := range pages(t) {
		for _, m := range goFile.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(m[1], "NN_") && !slices.ContainsFunc(existing, func(f string) bool { return strings.HasSuffix("/"+f, "/"+m[1]) }) {
				t.Errorf("%s names %s, which doesn't exist", name, m[1])
			}
		}
	}
}
