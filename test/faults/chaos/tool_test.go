//go:build integration || system

package chaos

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// toolRun is a running tool whose output a test reads line by line.
type toolRun struct {
	t      *testing.T
	cmd    *exec.Cmd
	lines  *bufio.Scanner
	output string
}

func startTool(t *testing.T, name string, args ...string) *toolRun {
	t.Helper()
	cmd := peer.Tool(peer.Highwater, name, args...)
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	kill := func() { _ = cmd.Process.Kill() } // it has usually ended
	limit := time.AfterFunc(5*time.Minute, kill)
	r := &toolRun{t: t, cmd: cmd, lines: bufio.NewScanner(out)}
	t.Cleanup(func() { limit.Stop(); kill(); r.wait() })
	return r
}

// next returns the rest of the next line that contains text, or false at the end of the output.
func (r *toolRun) next(text string) (string, bool) {
	for r.lines.Scan() {
		r.output += r.lines.Text() + "\n"
		if _, rest, ok := strings.Cut(r.lines.Text(), text); ok {
			return rest, true
		}
	}
	return "", false
}

func (r *toolRun) await(text string) {
	r.t.Helper()
	if _, ok := r.next(text); !ok {
		r.t.Fatalf("%s ended without printing %q", r.cmd.Args[1], text)
	}
}

func (r *toolRun) wait() (status int) {
	if r.cmd.ProcessState == nil {
		r.next("\n")
		err := r.cmd.Wait()
		r.t.Logf("%q: %v\n%s", r.cmd.Args[1:], err, r.output)
	}
	return r.cmd.ProcessState.ExitCode()
}

func (r *toolRun) interrupt() {
	r.t.Helper()
	if err := r.cmd.Process.Signal(os.Interrupt); err != nil || r.wait() != 130 {
		r.t.Fatalf("%s did not end with status 130: %v", r.cmd.Args[1], err)
	}
}

// operate starts a tool that knows only the first node.
func (c *cluster) operate(line string, more ...string) *toolRun {
	words := strings.Fields(line)
	return startTool(c.t, words[0], slices.Concat(words[1:], more, []string{"--bootstrap-server", c.Nodes[0].Addr()})...)
}

func (r *toolRun) ends(status int, texts ...string) bool {
	return r.wait() == status && !slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(r.output, s) })
}

// expectTool runs a tool once.
func (c *cluster) expectTool(line string, status int, texts ...string) {
	c.t.Helper()
	if !c.operate(line).ends(status, texts...) {
		c.t.Fatalf("%s: want status %d and %q", line, status, texts)
	}
}

// awaitTool repeats a tool whose answer may rightly differ while a node is slow.
func (c *cluster) awaitTool(line string, status int, texts ...string) {
	c.t.Helper()
	wait.Until(c.t, fmt.Sprintf("status %d and %q from %s", status, texts, line), func() bool { return c.operate(line).ends(status, texts...) })
}
