package manual

import (
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// Shell is the reader's terminal. Each command runs in a new bash, so only files last between them.
type Shell struct {
	Dir     string   // the working directory, which is also first in PATH
	Env     []string // additional variables
	Prelude string   // runs before each command, and may use the page's names
	// Exec replaces bash if it is set. Its command has the test's names, and no Prelude.
	Exec func(command string) (output string, status int)

	toTest, toPage map[string]string
}

// standIns keep a page's commands from acting on the test's machine. A Prelude may replace them.
const standIns = `
sudo() { [[ $1 != --preserve-env=* ]] || shift; if [ "$1" = -u ]; then shift 2; fi; "$@"; }
systemctl() { echo "the test must stand in for systemctl" >&2; return 127; }
ssh() { echo "the test must stand in for ssh" >&2; return 127; }
`

// NewShell returns a shell in a new directory, in which "highwater" is the binary of this tree.
func NewShell(t testing.TB) *Shell {
	t.Helper()
	binary, err := peer.Binary()
	if err != nil {
		t.Fatal(err)
	}
	s := &Shell{Dir: t.TempDir()}
	if err := os.Symlink(binary, filepath.Join(s.Dir, "highwater")); err != nil {
		t.Fatal(err)
	}
	return s
}

// Map says what a host, path or other text of the page is in the test. Commands are translated one
// way, and their output the other way. The longest name wins. If the page's name is mapped again,
// as for the same path on another host, commands use the last value, and output may have either.
func (s *Shell) Map(inPage, inTest string) {
	if s.toTest == nil {
		s.toTest, s.toPage = map[string]string{}, map[string]string{}
	}
	s.toTest[inPage], s.toPage[inTest] = inTest, inPage
}

func translate(text string, names map[string]string) string {
	longestFirst := func(a, b string) int { return len(b) - len(a) }
	var pairs []string
	for _, name := range slices.SortedFunc(maps.Keys(names), longestFirst) {
		pairs = append(pairs, name, names[name])
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// Run runs a command, which need not be in a page. The command and the result have the page's
// names. The output includes standard error.
func (s *Shell) Run(t testing.TB, command string) (output string, status int) {
	t.Helper()
	if s.Exec != nil {
		output, status = s.Exec(translate(command, s.toTest))
		return translate(output, s.toPage), status
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	bash := exec.CommandContext(ctx, "bash", "-c", standIns+translate(s.Prelude+"\n"+command, s.toTest))
	bash.Dir, bash.WaitDelay = s.Dir, wait.Patience
	// The developer's own cluster must not become the default of a page's commands.
	noDefaults := []string{"HIGHWATER_BOOTSTRAP_SERVER=", "HIGHWATER_COMMAND_CONFIG="}
	bash.Env = slices.Concat(os.Environ(), noDefaults, []string{"PATH=" + s.Dir + ":" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}, s.Env)
	out, err := bash.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return translate(string(out), s.toPage), bash.ProcessState.ExitCode()
}

// Must is Run for a command that has to succeed.
func (s *Shell) Must(t testing.TB, command string) string {
	t.Helper()
	output, status := s.Run(t, command)
	if status != 0 {
		t.Fatalf("%s: exit status %d\n%s", command, status, output)
	}
	return output
}
