package arch

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRunbooks tests that each alert links to a runbook that names it, and has the four parts.
func TestRunbooks(t *testing.T) {
	repository := "https://" + strings.Fields(read(t, "go.mod"))[1] + "/blob/main/"
	url := regexp.MustCompile(`(?m)^ +runbook_url: ` + regexp.QuoteMeta(repository) + `(docs/runbooks/\S+)$`)
	parts := []string{"symptom", "command", "fix", "check"}
	subheading := regexp.MustCompile(`(?m)^###.*`) // a part may have several cases
	all, linked := pages(t), map[string]bool{}
	for _, f := range files(t) {
		if !strings.HasPrefix(f, "deploy/") {
			continue
		}
		for _, rule := range strings.Split(read(t, f), "- alert: ")[1:] {
			alert, m := strings.Fields(rule)[0], url.FindStringSubmatch(rule)
			switch {
			case m == nil:
				t.Errorf("%s: %s needs a runbook_url below %sdocs/runbooks", f, alert, repository)
			case !strings.Contains(all[m[1]], "`"+alert+"`"):
				t.Errorf("%s: %s links to %s, which doesn't exist or doesn't name it", f, alert, m[1])
			default:
				linked[m[1]] = true
			}
		}
	}
	for name, text := range all {
		if path.Dir(name) != "docs/runbooks" || path.Base(name) == "README.md" {
			continue
		}
		if !linked[name] {
			t.Errorf("no alert links to %s", name)
		}
		if got := anchors(subheading.ReplaceAllString(text, "")); len(got) == 0 || !slices.Equal(got[1:], parts) {
			t.Errorf("%s has the headings %q; want a title and %q", name, got, parts)
		}
	}
}

// isGuide reports whether a page describes a task of an operator.
func isGuide(name string) bool {
	part := strings.Split(strings.TrimPrefix(name, "docs/"), "/")[0]
	isTask := slices.Contains([]string{"operations", "fix", "runbooks"}, part) && path.Ext(name) == ".md"
	overviews := []string{"README.md", "console.md", "run.md"}
	return isTask && !slices.Contains(overviews, path.Base(name))
}

// TestGuidesShowOutput tests that each guide and runbook shows what a command prints. Package
// test/manual compares such output with the real one.
func TestGuidesShowOutput(t *testing.T) {
	for _, f := range files(t) {
		if isGuide(f) && !showsOutput(read(t, f)) {
			t.Errorf("%s has no console block with output; see test/manual/doc.go, or move it to docs/reference", f)
		}
	}
	for block, want := range map[string]bool{
		"console\n  $ a\n  b":    true,
		"sh\n$ a\nb":             false,
		"console\n$ a\n$ b\n...": false,
		"console\n$ a \\\n  b":   false,
	} {
		if showsOutput("```"+block+"\n```") != want {
			t.Errorf("%q: want %v", block, want)
		}
	}
}

var notOutput = regexp.MustCompile("(?m)^ *(```.*|\\$ .*|\\.\\.\\.)$")

func showsOutput(page string) bool {
	return slices.ContainsFunc(fenced.FindAllString(page, -1), func(block string) bool {
		output := notOutput.ReplaceAllString(strings.ReplaceAll(block, "\\\n", ""), "")
		return strings.HasPrefix(block, "```console\n") && strings.TrimSpace(output) != ""
	})
}

// TestNoCommitNames tests that pages call releases by their numbers. Only releasing.md says which
// commits those are.
func TestNoCommitNames(t *testing.T) {
	hash := regexp.MustCompile(`\b([0-9a-f]{7,12}|[0-9a-f]{40})\b`)
	for name, text := range pages(t) {
		if name == "docs/contributors/releasing.md" {
			continue
		}
		if path.Dir(name) != "docs/contributors/format" { // the blocks of code there are hex dumps
			text = read(t, name)
		}
		for _, word := range hash.FindAllString(text, -1) {
			if strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789") {
				t.Errorf("%s names the commit %s; use the release's number", name, word)
			}
		}
	}
}

// isForUsers reports whether a page belongs to the manual's seven parts.
func isForUsers(name string) bool {
	return strings.HasPrefix(name, "docs/") && path.Dir(name) != "docs" && !strings.HasPrefix(name, "docs/contributors/")
}

// TestOpeningPages tests that each folder's README.md lists its pages by their titles. The site's
// navigation is made from those lists.
func TestOpeningPages(t *testing.T) {
	all := pages(t)
	for name, text := range all {
		if !isForUsers(name) {
			continue
		}
		folder, link := path.Dir(name), path.Base(name)
		switch {
		case name == "docs/runbooks/README.md":
			folder, link = "docs/fix", "../runbooks/README.md"
		case link == "README.md":
			folder, link = path.Dir(folder), path.Base(folder)+"/README.md"
		}
		if item := "- [" + heading.FindStringSubmatch(text)[1] + "](" + link + ")"; !strings.Contains(all[folder+"/README.md"], "\n"+item) {
			t.Errorf("%s/README.md lacks the line %s", folder, item)
		}
	}
}

// TestGuidesStandAlone tests that users need no page for contributors. The binary has none of them.
func TestGuidesStandAlone(t *testing.T) {
	for name, text := range pages(t) {
		if isForUsers(name) && strings.Contains(text, "/contributors/") {
			t.Errorf("%s links to a page for contributors; bring the sentence over", name)
		}
	}
}

// TestNoDiary tests that pages describe today's product. Only stored formats keep their history.
func TestNoDiary(t *testing.T) {
	mayNameRelease := regexp.MustCompile(`^docs/changelog\.md$|^docs/contributors/(format/|releasing\.md$)|(^|/)testdata/`)
	release := regexp.MustCompile(`(^|[^.\d])0\.[1-9]\.0\b`)
	for name, text := range pages(t) {
		if release.MatchString(text) && !mayNameRelease.MatchString(name) {
			t.Errorf("%s names a release; move that case to docs/changelog.md", name)
		}
	}
}
