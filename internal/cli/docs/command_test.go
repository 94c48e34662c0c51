package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/tree"
)

// The site's test reads the same file.
func TestSearch(t *testing.T) {
	cases, err := os.ReadFile("testdata/searches.txt")
	must.Succeed(t, err)
	for line := range strings.Lines(string(cases)) {
		words, want, _ := strings.Cut(strings.TrimSpace(line), ": ")
		status, out, _ := tooltest.Call(t, Run, strings.Fields(words)...)
		rows := strings.Split(out, "\n")
		if status != 0 || !slices.ContainsFunc(rows[:min(3, len(rows))], func(row string) bool { return strings.HasPrefix(row, want+" ") }) {
			t.Errorf("%s: %s is not among the first three:\n%s", words, want, out)
		}
	}
}

// Operators paste messages, and those may have a word twice.
func TestSearchWithRepeatedWords(t *testing.T) {
	if status, out, _ := tooltest.Call(t, Run, "quorum", "quorum", "quorum"); status != 0 || !strings.Contains(out, "quorum") {
		t.Errorf("status %d:\n%s", status, out)
	}
}

func TestPrint(t *testing.T) {
	f := func(arg string, status int, pattern string) {
		t.Helper()
		got, out, errs := tooltest.Call(t, Run, strings.Fields(arg)...)
		if got != status || !regexp.MustCompile("(?s)"+pattern).MatchString(out+errs) {
			t.Errorf("%q ended with %d, and printed\n%.500s%s", arg, got, out, errs)
		}
	}
	f("", 0, `^# Highwater's manual.*\[Fix\]\(fix\).*\(`+repository+`SECURITY.md\)`)
	f("operations/maintenance/upgrade", 0, `\[the changelog\]\(changelog\)`)
	f("changelog#before-you-upgrade", 0, `^### Before you upgrade\n`)
	f("operations/backup/", 0, `^# Backups.*\]\(operations/backup/set-up\).*\]\(reference/backup\)`)
	f("runbooks/disk-full#symptom", 0, `^## Symptom\n[^#]*(#[a-z][^#]*)*$`)
	f("runbooks/disk-full#gone", 0, `^# A disk is full`)
	f(repository+"docs/runbooks/disk-full.md", 0, `^# A disk is full`)
	f("docs/fix/quorum-loss.md.", 0, `^# Recover when most controllers are lost`)
	f("docs/operations/tiered-storage/stop.md#steps", 0, `^## Steps`)
	f("xylophone", 1, "No page matches")
	f("../go.mod/xylophone ?", 1, "No page matches")
	f("?", 1, "No page matches")
	f("--help", 0, "Searches")
}

func TestStem(t *testing.T) {
	for _, forms := range []string{"lag lags lagging lagged", "reset resets resetting", "delete deletes deleted deleting", "retry retries retried", "loss losses"} {
		if stems := slices.Compact(wordsOf(forms)); len(stems) != 1 {
			t.Errorf("%s: %q", forms, stems)
		}
	}
}

// Each link in the printed pages must lead to a page again.
func TestPrintedLinks(t *testing.T) {
	pages := allPages()
	if len(pages) < 150 {
		t.Fatalf("there are %d pages", len(pages))
	}
	for _, p := range pages {
		for _, l := range (page{text: p.render("")}).lines() {
			for _, m := range link.FindAllStringSubmatch(l.text, -1) {
				if _, _, exists := find(m[1]); !exists && !l.isCode {
					t.Errorf("%s links to %s", p.file, m[1])
				}
			}
		}
	}
}

func TestMessagesNameEmbeddedPages(t *testing.T) {
	named, found := regexp.MustCompile(`(?m)^[^/#\n]*["':].*?(?:highwater docs ([a-z-]+/[a-z/-]+)|(docs/[\w/-]+\.md))`), 0
	for _, folder := range []string{"internal", "deploy", "packaging", "web/src"} {
		must.Succeed(t, filepath.WalkDir(tree.Path(folder), func(file string, e fs.DirEntry, err error) error {
			isForContributors := strings.HasSuffix(file, "_test.go") || strings.Contains(file, "/testdata/") ||
				(folder == "internal" && strings.HasSuffix(file, "/README.md"))
			if err != nil || e.IsDir() || isForContributors {
				return err
			}
			text, err := os.ReadFile(file)
			for _, m := range named.FindAllStringSubmatch(string(text), -1) {
				if _, _, exists := find(m[1] + m[2]); !exists {
					t.Errorf("%s names %s, which highwater docs doesn't have", file, m[1]+m[2])
				}
				found++
			}
			return err
		}))
	}
	if found < 50 {
		t.Errorf("only %d messages name a page", found)
	}
}
