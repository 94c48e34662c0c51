package peer

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// Command returns one of Highwater's commands, such as "backup list --all". Spaces separate its
// words, and nothing quotes them.
func Command(line string) *exec.Cmd {
	words := strings.Fields(line)
	return Tool(Highwater, words[0], words[1:]...)
}

// Check runs a command, and returns its standard output and error. It is an error unless the
// command exits with status, and prints all texts.
func Check(c *exec.Cmd, status int, texts ...string) (string, error) {
	printed, err := c.CombinedOutput()
	if c.ProcessState == nil {
		return "", fmt.Errorf("%s: %w", c, err)
	}
	out, got := string(printed), c.ProcessState.ExitCode()
	if got != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		return out, fmt.Errorf("%s: exit status %d, want %d and %q:\n%s", c, got, status, texts, out)
	}
	return out, nil
}

// Run is Check for a Command. It ends the test on an error.
func Run(t testing.TB, line string, status int, texts ...string) string {
	t.Helper()
	out, err := Check(Command(line), status, texts...)
	must.Succeed(t, err)
	return out
}

// Command returns one of Highwater's commands with the cluster as its --bootstrap-server. That is
// Highwater's even if the nodes run Kafka.
func (c *Cluster) Command(line string) *exec.Cmd {
	return Command(line + " --bootstrap-server " + c.Servers())
}

// Run runs a command against the cluster once, and returns its output. The command must exit with
// status, and print all texts.
func (c *Cluster) Run(line string, status int, texts ...string) string {
	c.t.Helper()
	out, err := Check(c.Command(line), status, texts...)
	must.Succeed(c.t, err)
	return out
}

// Await is like Run, but repeats the command until it passes.
func (c *Cluster) Await(line string, status int, texts ...string) {
	c.t.Helper()
	wait.For(c.t, line, func() error {
		_, err := Check(c.Command(line), status, texts...)
		return err
	})
}
