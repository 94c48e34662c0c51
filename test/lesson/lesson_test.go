//go:build integration

package lesson

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

var (
	console = regexp.MustCompile("(?s)```console\n(.*?)```")
	// changes matches the commands that must run only once.
	changes = regexp.MustCompile(`console-producer|--create|^kill`)
	logLine = regexp.MustCompile(`(?m)^\[\d{4}-.*\n`)
)

// TestLesson follows the page. A reader is slower than the cluster, so a command that only reads is
// repeated until it prints what the page says.
func TestLesson(t *testing.T) {
	page, err := os.ReadFile(tree.Path("docs/start/lesson.md"))
	if err != nil {
		t.Fatal(err)
	}
	term := startDev(t, regexp.MustCompile(`(?m)^bin/highwater dev .*`).FindString(string(page)))
	steps := 0
	for _, block := range console.FindAllStringSubmatch(string(page), -1) {
		for _, step := range strings.Split("\n"+block[1], "\n$ ")[1:] {
			steps++
			command, want, _ := strings.Cut(step, "\n")
			if strings.HasPrefix(command, "# Press Enter") {
				fmt.Fprintln(term.keyboard)
				continue
			}
			wait.For(t, "the page's output", func() error {
				got := term.run(t, command)
				if matches(got, want) {
					return nil
				}
				err := fmt.Errorf("\n$ %s\n%s\nThe page says:\n%s", command, got, want)
				if changes.MatchString(command) {
					return wait.Final(err)
				}
				return err
			})
		}
	}
	if steps == 0 {
		t.Error("the page has no commands")
	}
}

// matches ignores the width of blanks. In want, … stands for any text.
func matches(got, want string) bool {
	words := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	pattern := regexp.MustCompile(` ?… ?`).ReplaceAllString(regexp.QuoteMeta(words(want)), ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(words(got))
}

// terminal is the first terminal of the page, in which `highwater dev` runs.
type terminal struct {
	dir      string
	keyboard io.Writer
	actual   *strings.Replacer // replaces the page's port and process id
}

func startDev(t *testing.T, command string) *terminal {
	t.Helper()
	binary, err := peer.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ports, err := freeport.Find(6)
	if err != nil {
		t.Fatal(err)
	}
	term := &terminal{dir: t.TempDir()}
	if err := os.Mkdir(filepath.Join(term.dir, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(binary, filepath.Join(term.dir, "bin", "highwater")); err != nil {
		t.Fatal(err)
	}
	dev := exec.Command("sh", "-c", fmt.Sprint("exec ", command, " --port ", ports[0]))
	dev.Dir, dev.Stderr = term.dir, t.Output()
	if term.keyboard, err = dev.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	screen, err := dev.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := dev.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		dev.Process.Signal(syscall.SIGINT)
		rest, _ := io.ReadAll(screen)
		if err := dev.Wait(); err != nil {
			t.Errorf("dev: %v\n%s", err, rest)
		}
	})
	for lines := bufio.NewScanner(screen); lines.Scan(); {
		if f := strings.Fields(lines.Text()); len(f) == 4 && f[0] == "1" {
			term.actual = strings.NewReplacer("NODE_1", f[1], "localhost:9094", fmt.Sprint("localhost:", ports[2]))
			return term
		}
	}
	t.Fatal("dev printed no process id for node 1")
	return nil
}

// run returns the output of a command in the second terminal, without log lines.
func (term *terminal) run(t *testing.T, command string) string {
	sh := exec.CommandContext(t.Context(), "sh", "-c", term.actual.Replace(command))
	sh.Dir = term.dir
	out, _ := sh.CombinedOutput() // some commands are meant to fail
	return logLine.ReplaceAllString(string(out), "")
}
