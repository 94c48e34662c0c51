package arch

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// With go-version-file, setup-go installs exactly the version in go.mod, which lacks the patches.
func TestWorkflowsUsePatchedGo(t *testing.T) {
	minor := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindStringSubmatch(read(t, "go.mod"))[1]
	for _, name := range []string{"test", "nightly"} {
		text := read(t, ".github/workflows/"+name+".yml")
		if want := "go-version: " + minor + ".x"; !strings.Contains(text, want) || !strings.Contains(text, "check-latest: true") {
			t.Errorf("%s.yml needs %q and check-latest", name, want)
		}
	}
}

// A campaign that is missing from the workflow never runs, and one without evidence promises
// nothing.
func TestCampaignsAreListed(t *testing.T) {
	list := func(file, pattern string) (names []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(read(t, file), -1) {
			names = append(names, strings.Fields(strings.ReplaceAll(m[1], ",", " "))...)
		}
		slices.Sort(names)
		return names
	}
	want := list("Makefile", `(?m)^campaigns\.\w+ := (.*)$`)
	for file, pattern := range map[string]string{
		".github/workflows/nightly.yml":  `campaign: \[(.*)\]`,
		"docs/contributors/campaigns.md": "(?m)^\\| `([a-z-]+)` \\|",
	} {
		if got := list(file, pattern); !slices.Equal(got, want) {
			t.Errorf("%s lists the campaigns\n%v, but the Makefile has\n%v", file, got, want)
		}
	}
}
