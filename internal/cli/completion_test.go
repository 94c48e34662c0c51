package cli

import (
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// complete returns the words that may replace the last one of a line.
func complete(t *testing.T, line string) (words []string) {
	t.Helper()
	status, out, errs := tooltest.Call(t, runCompletion, append([]string{"--words"}, strings.Split(line, " ")...)...)
	if status != 0 || errs != "" {
		t.Fatalf("%q ended with %d and printed %s", line, status, errs)
	}
	for l := range strings.Lines(out) {
		word, _, _ := strings.Cut(l, "\t")
		words = append(words, word)
	}
	return words
}

func TestCompletionOfNames(t *testing.T) {
	v := clitest.Start(t)
	v.Create("orders")
	v.Create("clicks")
	for _, group := range []string{"shop", "s$(reboot)", "s;x", "s x", "s\nx", "s\x1b[2J", "s`x`", "s:x"} {
		v.Expect("NEW-OFFSET", lookup("consumer-groups").Run, "--reset-offsets", "--group", group, "--topic", "orders", "--to-earliest", "--execute")
	}
	defer func(d time.Duration) { namesLimit = d }(namesLimit)
	namesLimit = wait.Patience
	t.Setenv(tool.ServersVariable, v.Addr)
	t.Setenv(tool.ConfigVariable, "")
	f := func(line, want string) {
		t.Helper()
		if got := strings.Join(complete(t, line), " "); got != want {
			t.Errorf("%q completes to %q, want %q", line, got, want)
		}
	}
	f("highwater topics --describe --topic ", "__consumer_offsets clicks orders")
	f("highwater consumer-groups --describe --group ", "shop")
	f("highwater lag --group s", "shop")
	f("highwater transactions describe-producers --topic o", "orders")
	f("highwater tiered resume --topic c", "clicks")
	f("highwater configs --entity-type topics --entity-name o", "orders")
	f("highwater configs --entity-type users --entity-name o", "")
	f("highwater undelete --topic o", "")
	f("highwater topics --config --topic o", "")
	// These would not use the default servers.
	f("kafka-topics.sh --describe --topic o", "")
	f("highwater topics --bootstrap-server "+v.Addr+" --topic o", "")

	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	namesLimit = 10 * time.Millisecond
	t.Setenv(tool.ServersVariable, silent.Addr().String())
	f("highwater topics --topic ", "")
}

func TestCompletion(t *testing.T) {
	t.Setenv(tool.ServersVariable, "")
	f := func(line, want string) {
		t.Helper()
		if got := strings.Join(complete(t, line), " "); got != want {
			t.Errorf("%q completes to %q, want %q", line, got, want)
		}
	}
	f("highwater streams-", "streams-groups streams-application-reset")
	f("highwater help top", "topics top")
	f("highwater help mirror sw", "switch")
	f("highwater topics --boot", "--bootstrap-server")
	f("/opt/kafka/bin/kafka-topics.sh --list --boot", "--bootstrap-server")
	f("connect-mirror-maker --cl", "--clusters")
	f("kafka-storage f", "format feature-dependencies")
	f("kafka-storage format --stand", "--standalone")
	f("kafka-storage info --stand", "")
	f("kafka-metadata-quorum --bootstrap-server describe a", "add-controller")
	f("kafka-e2e-latency --num-r", "--num-records")
	f("kafka-server-start -", "--override --version -daemon")
	f("highwater config ", "check")
	f("highwater config check --s", "--strict")
	f("highwater mirror s", "status switch")
	f("highwater mirror switch --fr", "--from")
	f("highwater standby --verbose status --f", "")
	f("highwater standby --verbose promote --l", "--leave-out")
	f("highwater migrate r", "rollback")
	f("highwater safe re", "reassign remove-controller")
	f("highwater completion ", "bash zsh fish")
	f("highwater isr-changes --zoo", "") // hidden
	// The shell completes file names where there are no words.
	f("kafka-topics --command-config ", "")
	f("kafka-topics --topic -", "")
	f("highwater fsck ", "")
	f("highwater nonsense -", "")
}

// TestEveryOptionIsKnown compares completion and the manual page with the help of each tool.
func TestEveryOptionIsKnown(t *testing.T) {
	_, page, _ := tooltest.Call(t, runManual)
	if _, again, _ := tooltest.Call(t, runManual); again != page {
		t.Error("the manual page differs from one call to the next, so packages can't be reproduced")
	}
	row := regexp.MustCompile(`(?m)^(?:  )?(--[a-z][\w.-]*)`)
	for _, tl := range tools() {
		_, section, found := strings.Cut(page, "\n.SS "+roff("highwater "+tl.Name)+map[bool]string{true: "\n", false: ","}[tl.Own])
		if !found {
			t.Errorf("the manual page lacks %s", tl.Name)
		}
		section, _, _ = strings.Cut(section, "\n.SS ")
		_, help, _ := tooltest.Call(t, runHelp, tl.Name)
		words := complete(t, "highwater "+tl.Name+" -")
		if !tl.Own && tl.Name != "run-class" && !row.MatchString(help) && len(tl.usage().Commands) == 0 {
			t.Errorf("the help of %s has no options:\n%s", tl.Name, help)
		}
		for _, m := range row.FindAllStringSubmatch(help, -1) {
			if !slices.Contains(words, m[1]) || (m[1] != "--help" && !strings.Contains(section, roff(m[1]))) {
				t.Errorf("%s %s is missing in %q or in\n%s", tl.Name, m[1], words, section)
			}
		}
	}
}

func TestRoff(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := roff(in); got != want {
			t.Errorf("roff(%q) = %q, want %q", in, got, want)
		}
	}
	f(".so /etc/passwd", `\&.so /etc/passwd`)
	f("'a'\n--b \\n…", `\(aqa\(aq \-\-b \en\[u2026]`)
}
