//go:build integration

package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// failure is the panic with which a watched test ends.
type failure string

type watched struct{ testing.TB }

func (watched) Fatal(args ...any)                 { panic(failure(fmt.Sprint(args...))) }
func (watched) Fatalf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

// followText follows a page that has ~~~ for its fences. It returns the page afterwards, or why the
// test would have failed.
func followText(t *testing.T, text string, rewriting bool, follow func(*Page)) (result string) {
	before := *rewrite
	*rewrite = rewriting
	defer func() {
		*rewrite = before
		if r := recover(); r != nil {
			result = string(r.(failure))
		}
	}()
	sh := &Shell{Dir: t.TempDir(), Prelude: "HOST=b1"}
	sh.Map("b1", "short")
	sh.Map("b1:9092", "long")
	path := filepath.Join(sh.Dir, "page.md")
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "~~~", "```")), 0o644); err != nil {
		t.Fatal(err)
	}
	follow(sh.Open(watched{t}, path))
	after, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(after), "```", "~~~")
}

func TestPage(t *testing.T) {
	f := func(block, wantFailure string, follow func(*Page)) {
		t.Helper()
		text := "# Title\n~~~sh\n# comment\n$ false\n~~~\n~~~console\n" + block + "\n~~~\n"
		got := followText(t, text, false, follow)
		if failed := got != text; failed != (wantFailure != "") || !strings.Contains(got, wantFailure) {
			t.Errorf("want the failure %q, got:\n%s", wantFailure, got)
		}
	}
	once := func(p *Page) { p.Once(""); p.Done() }
	f("$ echo $HOST b1:9092 | tr a-z A-Z; echo long\nSHORT LONG\nb1:9092", "", once)
	f("$ sudo -u nobody echo a \\\n  b\na b", "", once)
	f("$ cat <<'END'\na\nEND\na", "", once)
	f("$ echo a\nb", "page.md:7: the output differs", once)
	f("$ false", "exit status is 1", once)
	f("$ true\n$ echo a\na", "has not run: echo a", once)
	f("$ false", "", func(p *Page) { p.Section("Title").Once("false", Status(1)) })
	f("$ true", "no further command", func(p *Page) { p.Section("Other").Once("true") })
	f("$ true", "no further command", func(p *Page) { p.Once("true"); p.Once("true") })
	f("$ echo >>n; wc -l <n\n3", "", func(p *Page) { p.Await("wc") })
	f("$ other\nb1", "", func(p *Page) { p.Compare("other", "short") })
}

func TestRewrite(t *testing.T) {
	const page = "1. Step\n\n   ~~~console\n   $ seq 2\n%s   $ seq 9\n   1\n   ...\n   $ echo >>n; wc -l <n\n%s   ~~~\n"
	got := followText(t, fmt.Sprintf(page, "", "   old\n   lines\n"), true, func(p *Page) {
		p.Once("seq")
		p.Once("seq")
		p.Await("wc", Shows("3"))
	})
	if want := fmt.Sprintf(page, "   1\n   2\n", "   3\n"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
