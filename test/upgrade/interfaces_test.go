package upgrade

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestInterfaces looks for each tool, command, option, config key, route and metric of the last
// release, and for the runbooks to which its alert rules link. One may only be gone if the
// changelog's newest section lists it under "Removed".
func TestInterfaces(t *testing.T) {
	name := "highwater-" + peer.LastRelease
	n := start(t, fixture.Unpack(t, name))
	n.contents(t, releases[len(releases)-1]) // some metrics only appear with requests
	surface, changelog := fixture.Read(t, "data/"+name+".surface.gz"), fixture.Read(t, "../docs/changelog.md")
	offers := func(line []string) bool { return n.offers(t, line) }
	for _, gone := range unannounced(string(surface), string(changelog), offers) {
		t.Errorf("`%s` is gone; restore it, or list it in docs/changelog.md under %q with the upgrade step", gone, removedHeading)
	}
}

func TestOnlyAnnouncedRemovalsPass(t *testing.T) {
	const surface = "tool backup\ncommand backup run\noption backup run --once\noption acls --once\nkey a.b\nroute /livez\nmetric default up\n"
	f := func(changelog, gone string, want ...string) {
		t.Helper()
		offers := func(line []string) bool { return !regexp.MustCompile(gone).MatchString(strings.Join(line, " ")) }
		if got := unannounced(surface, "# Changelog\n\n## 2\n"+changelog, offers); !slices.Equal(got, want) {
			t.Errorf("without %s, and with %q: got %q, want %q", gone, changelog, got, want)
		}
	}
	const removed = "\n### Removed\n\n"
	f("", "nothing")
	f("", "a.b|livez|default", "a.b", "/livez", "up")
	f(removed+"- `a.b`, `/livez` and `up`", "a.b|livez|default")
	f(removed+"- `a.b.c` and a.b", "a.b", "a.b")
	f(removed+"- `backup run --once`", "--once", "acls --once")
	f(removed+"- `backup run --once`", "backup", "backup", "backup run")
	f(removed+"- `backup run`", "backup run")
	f(removed+"- `backup`", "backup")
	f(removed+"- `a.b`. Use `backup` instead.", "a.b|run --once", "backup run --once")
	f("\n### Fixes\n\n- `a.b`", "a.b", "a.b")
	f(removed+"\n### Fixes\n\n- `a.b`", "a.b", "a.b")
	f("\n## 1\n"+removed+"- `a.b`", "a.b", "a.b")
}

const removedHeading = "### Removed"

// unannounced returns the names of the interfaces that are gone without notice. Each line of a
// surface has a kind, and the words of a name.
func unannounced(surface, changelog string, offers func(line []string) bool) (names []string) {
	_, newest, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ = strings.Cut(newest, "\n## ")
	_, removed, _ := strings.Cut(newest, "\n"+removedHeading+"\n")
	removed, _, _ = strings.Cut(removed, "\n### ")
	listed := func(line []string) bool { return strings.Contains(removed, "`"+nameOf(line)+"`") }
	// The list may also name a tool as a replacement, so it must really be gone.
	listedAndGone := func(line []string) bool { return listed(line) && !offers(line) }
	for text := range strings.Lines(surface) {
		line := strings.Fields(text)
		announced := listed(line) || slices.ContainsFunc(ownersOf(line), listedAndGone)
		if !announced && !offers(line) {
			names = append(names, nameOf(line))
		}
	}
	return names
}

// nameOf returns how the changelog names the interface in a line. It leaves out a metric's profile.
func nameOf(line []string) string {
	if line[0] == "metric" {
		return line[2]
	}
	return strings.Join(line[1:], " ")
}

// ownersOf returns the lines of the tool and the command that a line belongs to.
func ownersOf(line []string) (owners [][]string) {
	if line[0] == "command" || line[0] == "option" {
		owners = append(owners, []string{"tool", line[1]})
	}
	if line[0] == "option" && len(line) > 3 {
		owners = append(owners, []string{"command", line[1], line[2]})
	}
	return owners
}

// offers reports whether this version has what a line of a release's list names.
func (n *node) offers(t *testing.T, line []string) bool {
	t.Helper()
	word := func(text, w string) bool {
		return regexp.MustCompile(`(^|[^\w.-])` + regexp.QuoteMeta(w) + `($|[^\w-])`).MatchString(text)
	}
	switch line[0] {
	case "tool":
		return word(n.help("help"), line[1])
	case "command":
		return word(n.help(line[1], "--help"), line[2])
	case "option":
		if line[1] == "e2e-latency" { // like Kafka's, it takes --help for the old, positional form
			return word(n.help(line[1]), line[2])
		}
		last := len(line) - 1 // a command may stand between the tool and its option
		return word(n.help(append(slices.Clone(line[1:last]), "--help")...), line[last])
	case "key":
		return strings.Contains(string(fixture.Read(t, "../docs/reference/config.md")), "| `"+line[1]+"` |")
	case "runbook": // a released runbook_url points at the branch main
		_, err := os.Stat(fixture.Path("../" + line[1]))
		return err == nil
	case "route":
		return n.get(t, line[1]) != ""
	case "metric":
		route := map[string]string{"default": "/metrics", "confluent": "/metrics?profile=confluent"}[line[1]]
		// The metrics of a group's lag only appear when its coordinators have loaded.
		wait.Until(t, route+" has "+line[2], func() bool {
			found := strings.Contains(n.get(t, route), "# TYPE "+line[2]+" ")
			if !found {
				delete(n.answers, route)
			}
			return found
		})
		return true
	}
	return false
}

func (n *node) help(args ...string) string {
	key := strings.Join(args, " ")
	if n.answers[key] == "" {
		out, _ := peer.Tool(peer.Highwater, args[0], args[1:]...).CombinedOutput() // like Kafka's, some tools exit with 1 after their help
		n.answers[key] = string(out)
	}
	return n.answers[key]
}

// get returns the status and the body of a route, or "" if there is no such route.
func (n *node) get(t *testing.T, route string) string {
	t.Helper()
	if n.answers[route] == "" {
		resp, err := http.Get(n.http + route)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != http.StatusNotFound {
			n.answers[route] = resp.Status + "\n" + string(body)
		}
	}
	return n.answers[route]
}
