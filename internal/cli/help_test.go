package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/kafka"
)

// highwater returns the standard output of a command line, which must succeed.
func highwater(t *testing.T, line string) string {
	t.Helper()
	found, args := find(strings.Fields("highwater " + line))
	status, out, errs := tooltest.Call(t, func(e *tool.Env) int { e.Own = found.Own; return found.Run(e) }, args...)
	if status != 0 || errs != "" {
		t.Errorf("highwater %s ended with %d and printed %s", line, status, errs)
	}
	return out
}

func TestOverview(t *testing.T) {
	if out := highwater(t, ""); !strings.HasPrefix(out, "highwater dev ") || strings.Count(out, "\n") > 30 {
		t.Errorf("want at most 30 lines that begin with dev:\n%s", out)
	}
}

func TestHelp(t *testing.T) {
	f := func(line, want string) {
		t.Helper()
		if out := highwater(t, line); !strings.Contains(out, want) {
			t.Errorf("highwater %s lacks %q:\n%s", line, want, out)
		}
	}
	f("help mirror switch", "--source-lost")
	f("help storage format", "--ignore-formatted")
	f("help tiered", "\n  diverged   --leave-groups --release --save\n")
	f("help config check", "--strict")
	f("help container family", "usage: highwater container") // and doesn't take the step
	f("help help", "    mirror switch ")
	for _, tl := range tools() {
		f("help", "\n  "+tl.Name+" ")
	}
}

// TestOwnHelp tests that each of our own commands has its own help, with an example.
func TestOwnHelp(t *testing.T) {
	f := func(command string) string {
		t.Helper()
		out := highwater(t, command+" --help")
		if !regexp.MustCompile(`(?m)^  .*highwater ` + command + `\b`).MatchString(out) {
			t.Errorf("the help of %s has no example:\n%s", command, out)
		}
		if out != highwater(t, "help "+command) || out != highwater(t, command+" -h") {
			t.Errorf("%s has different helps", command)
		}
		return out
	}
	for _, tl := range slices.DeleteFunc(tools(), func(tl Tool) bool { return !tl.Own }) {
		parent := f(tl.Name)
		for _, c := range tl.commands() {
			if f(tl.Name+" "+c.Name) == parent && len(tl.commands()) > 1 {
				t.Errorf("%s %s has only its parent's help", tl.Name, c.Name)
			}
		}
	}
	if out := highwater(t, "standby --bootstrap-server west:9092 promote --help"); strings.Contains(out, "--poll-offsets") || !strings.Contains(out, "Promote although") {
		t.Errorf("the help of standby promote:\n%s", out)
	}
}

// TestCommands compares the table's sub-commands with the examples in each tool's help.
func TestCommands(t *testing.T) {
	for _, tl := range tools() {
		var listed, shown []string
		for _, c := range tl.commands() {
			listed = append(listed, c.Name)
		}
		example := regexp.MustCompile(`(?m)^(?:usage:| ) highwater ` + tl.Name + ` ([a-z][a-z-]*) `)
		for _, m := range example.FindAllStringSubmatch(tl.usage().About, -1) {
			shown = append(shown, m[1])
		}
		if !slices.Equal(listed, slices.Compact(shown)) {
			t.Errorf("%s: the table has %q, but its help has %q", tl.Name, listed, shown)
		}
	}
}

// A sub-command takes only its own options.
func TestOptionsOfOtherCommands(t *testing.T) {
	for _, line := range []string{"tiered rebuild --release", "tiered diverged --offsets all", "standby switch --leave-out a", "standby status --yes", "standby --source a:1 follow"} {
		words := strings.Fields(line)
		if status, _, errs := tooltest.Call(t, lookup(words[0]).Run, words[1:]...); status != 2 || !strings.Contains(errs, "not a recognized option") {
			t.Errorf("%s ended with %d: %s", line, status, errs)
		}
	}
}

func TestVersions(t *testing.T) {
	for _, line := range []string{"version", "--version", "doctor --version", "dev --version", "mirror status --version"} {
		if out := highwater(t, line); !strings.Contains(out, tool.Version) {
			t.Errorf("highwater %s prints %q", line, out)
		}
	}
	if out := highwater(t, "topics --version"); out != kafka.Release+"\n" {
		t.Errorf("one of Kafka's tools prints %q", out)
	}
}
