package arch

import (
	"regexp"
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
