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
		if path.Dir(name) != "docs/runbooks" {
			continue
		}
		if !linked[name] {
			t.Errorf("no alert links to %s", name)
		}
		if got := anchors(subheading.ReplaceAllString(text, "")); len(got) == 0 || !slices.Equal(got[1:], parts) {
			t.Errorf("%s has the headings %q; want a title and %q", name, got, parts)
		}
		if !strings.Contains(all["docs/operations/troubleshooting.md"], "runbooks/"+path.Base(name)) {
			t.Errorf("troubleshooting.md doesn't link to %s", name)
		}
	}
}

// withoutOutput has the patterns of the pages among the guides and runbooks that show no output.
var withoutOutput = []string{
	// Overviews and references have no main command.
	"failures.md", "authentication-reference.md", "metrics.md", "metrics-absent.md", "strimzi-oauth.md",
}

// TestGuidesShowOutput tests that each guide and runbook shows what a command prints. Package
// test/manual compares such output with the real one.
func TestGuidesShowOutput(t *testing.T) {
	for _, f := range files(t) {
		isGuide := path.Dir(f) == "docs/operations" || path.Dir(f) == "docs/runbooks"
		exempt := slices.ContainsFunc(withoutOutput, func(pattern string) bool {
			matches, _ := path.Match(pattern, path.Base(f))
			return matches
		})
		if isGuide && path.Ext(f) == ".md" && !exempt && !showsOutput(read(t, f)) {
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
		if name == "docs/releasing.md" {
			continue
		}
		if path.Dir(name) != "docs/format" { // the blocks of code there are hex dumps
			text = read(t, name)
		}
		for _, word := range hash.FindAllString(text, -1) {
			if strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789") {
				t.Errorf("%s names the commit %s; use the release's number", name, word)
			}
		}
	}
}

// TestPublishedAnchors keeps headings that links outside of this tree lead to.
func TestPublishedAnchors(t *testing.T) {
	const page = "docs/operations/tiered-storage.md"
	for _, anchor := range []string{"stop", "start-a-copy-of-a-cluster"} {
		if !slices.Contains(anchors(read(t, page)), anchor) {
			t.Errorf("%s must keep the heading #%s", page, anchor)
		}
	}
}
