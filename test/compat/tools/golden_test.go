package tools

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
)

// TestCases tests that our normalisation preserves Kafka's output. Each recorded case should equal
// itself, and every regular expression in it should compile.
func TestCases(t *testing.T) {
	files, err := filepath.Glob(tree.Path("testdata/golden/tools/*.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	total := 0
	for _, f := range files {
		cases, err := Load(f)
		if err != nil {
			t.Fatal(err)
		}
		for i := range cases {
			c := &cases[i]
			total++
			if _, err := c.rules(); err != nil {
				t.Errorf("%s/%s: %v", filepath.Base(f), c.Name, err)
			}
			a, err := c.shaped(c.Exit, c.Stdout, c.Stderr)
			if err != nil {
				t.Errorf("%s/%s: %v", filepath.Base(f), c.Name, err)
			}
			b, err := c.shaped(c.Exit, tidy(strings.Join(c.Stdout, "\n")+"\n", false), tidy(strings.Join(c.Stderr, "\n")+"\n", false))
			if err != nil {
				t.Errorf("%s/%s: %v", filepath.Base(f), c.Name, err)
			}
			if d := a.diff(b); d != "" && !c.Log {
				t.Errorf("%s/%s differs from itself:\n%s", filepath.Base(f), c.Name, d)
			}
		}
	}
	if total < 1000 {
		t.Errorf("%d cases, there should be more than a thousand", total)
	}
}

// TestTidy tests what tidy removes from a tool's output.
func TestTidy(t *testing.T) {
	f := func(in string, log bool, want ...string) {
		t.Helper()
		got := tidy(in, log)
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("tidy(%q) = %q, want %q", in, got, want)
		}
	}
	f("one\n[2026-01-02 03:04:05,678] WARN text (org.x.Y)\njava.lang.E: more\n\tat x\ntwo\n", false, "one", "two")
	f("[2026-01-02 03:04:05,678] ERROR text (org.x.Y)\njava.lang.E: more\n\tat x\n", true, "ERROR text", "java.lang.E: more", "{TRACE}")
	f("wrong\nOption                Description\n------     ----\n--x\n", false, "wrong", "{USAGE}")
	f("usage: kafka-x [-h]\n  more\nkafka-x: error: bad\n", false, "{USAGE}", "kafka-x: error: bad")
	f("usage: kafka-x [-h]\n  more\n", false, "{USAGE}")
	f("a\r\n  \nb", false, "a", "", "b")
}

// TestRule checks the one form of Python's look-around that the cases use, which Go doesn't
// support.
func TestRule(t *testing.T) {
	f := func(pattern, with, in, want string) {
		t.Helper()
		r, err := newRule(pattern, with)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.apply(in); got != want {
			t.Errorf("%q on %q: %q, want %q", pattern, in, got, want)
		}
	}
	const id = `(?<![\w-])[\w-]{8}[QRST][\w-][CGKOSWaeimquy26-][\w-]{10}[AQgw](?![\w-])`
	f(id, "{ID}", "TopicId: fXyJjFb7QsybYdAA1sFpLw\tx", "TopicId: {ID}\tx")
	f(id, "{ID}", "xfXyJjFb7QsybYdAA1sFpLw", "xfXyJjFb7QsybYdAA1sFpLw")
	f(id, "{ID}", "fXyJjFb7QsybYdAA1sFpLw,fXyJjFb7QsybYdAA1sFpLw", "{ID},{ID}")
	f(`(\d+) ms`, `{N} \1`, "5 ms, 6 ms", "{N} 5, {N} 6")
	f(`x`, `$1`, "x", "$1")
}

// TestPaddedMemberID uses an ID of franz-go that looks like one of Java's, as one in 64 does.
func TestPaddedMemberID(t *testing.T) {
	for _, id := range []string{"fXyJjFb7AsybYdAA1sFpLw==", "{ID}=="} {
		if got := lenient([]string{"g " + id + " host"}); len(got) != 1 || got[0] != "g {ID} host" {
			t.Errorf("%s: %q", id, got)
		}
	}
}
