package cli

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
)

// Tool is one entry of the table in tools.go.
type Tool struct {
	Name    string // "topics": kafka-topics, kafka-topics.sh and `highwater topics`
	Summary string
	Run     func(*tool.Env) int // returns the exit status
	Own     bool                // our own tool, not Kafka's: it has no kafka- name
	Script  string              // Kafka's name for it, if that is not kafka-NAME

	ScriptOptions []string // the options that Kafka's script takes before the tool's own
}

// program returns the name of the tool's script without .sh, or for our own tools their name.
func (t *Tool) program() string {
	if t.Own {
		return t.Name
	}
	return cmp.Or(t.Script, "kafka-"+t.Name)
}

// lockedOut is the standard output used by tools. It is buffered and safe for concurrent use.
type lockedOut struct {
	mu sync.Mutex
	w  *bufio.Writer // guarded by mu
}

func (o *lockedOut) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(p)
}

func (o *lockedOut) Flush() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Flush()
}

// flushingErr flushes standard output before each write to standard error, which preserves the
// order of the output if both go to the same file.
type flushingErr struct {
	out *lockedOut
	w   io.Writer
}

func (f flushingErr) Write(p []byte) (int, error) {
	if err := f.out.Flush(); err != nil {
		return 0, err
	}
	return f.w.Write(p)
}

// Main runs the tool that argv names and returns the exit status.
func Main(argv []string) int {
	t, args := find(argv)
	if t == nil {
		return 1
	}
	serve.LimitUnpacking()
	signals := newSignals()
	defer signals.cancel(nil)
	out := &lockedOut{w: bufio.NewWriterSize(stream{os.Stdout, signals}, 1<<16)}
	name := t.program()
	e := &tool.Env{
		Name: name, Own: t.Own, Args: args, Stdin: os.Stdin, Stdout: out, Stderr: flushingErr{out, stream{os.Stderr, signals}},
		Context: signals.ctx, Stoppable: signals.stoppable, OnService: signals.service, WatchOutput: watchOutput,
		Native: isNative(t, argv),
	}
	e.Defaults = defaultsFor(e.Native).apply
	status := e.Run(t.Run)
	if status == 0 && signals.hungUp() {
		// Nobody has asked for this stop. After 0, systemd would leave the service down.
		status = int(e.Stopped())
	}
	if err := out.Flush(); err != nil && status == 0 {
		fmt.Fprintf(os.Stderr, "%s: write standard output: %v\n", name, err)
		status = 1
	}
	return status
}

// find selects the tool by the program's name or by the first argument. If there is no such tool,
// it prints an explanation and returns nil.
func find(argv []string) (*Tool, []string) {
	if len(argv) == 0 {
		argv = []string{"highwater"}
	}
	if t := byProgram(argv[0]); t != nil {
		return t, argv[1:]
	}
	if argv[0] == serve.ContainerRun {
		return lookup("container"), argv[1:]
	}
	if len(argv) < 2 {
		return &Tool{Name: "help", Run: runOverview, Own: true}, nil
	}
	word := argv[1]
	switch word {
	case "-h", "-help", "--help":
		word = "help"
	case "-v", "-version", "--version":
		word = "version"
	}
	if t := lookup(word); t != nil {
		if t.Own && slices.Equal(argv[2:], []string{"--version"}) {
			t = lookup("version")
		}
		if t.Own && asksForHelp(argv[2:]) {
			return lookup("help"), t.helpTopic(argv[2:])
		}
		return t, argv[2:]
	}
	fmt.Fprintf(os.Stderr, "highwater: %s\n", unknownTool(argv[1]))
	return nil, nil
}

// isNative reports whether a tool is called as highwater NAME, and not by a name of Kafka's.
func isNative(t *Tool, argv []string) bool {
	return len(argv) > 1 && argv[1] == t.Name && byProgram(argv[0]) == nil
}

// byProgram returns the tool that runs if the binary is called by this path, or nil.
func byProgram(path string) *Tool {
	base := strings.TrimSuffix(filepath.Base(path), ".sh")
	if t := lookup(base); t != nil && !t.Own && base == t.program() {
		return t
	}
	return nil
}

// unknownTool returns an error message for a tool name that doesn't exist. It suggests a similar
// name if there is one.
func unknownTool(word string) string {
	name := strings.TrimPrefix(strings.TrimSuffix(word, ".sh"), "kafka-")
	for _, t := range toolClasses {
		if t == name {
			return fmt.Sprintf("kafka-%s is not part of this version", name)
		}
	}
	var names []string
	for _, t := range tools() {
		names = append(names, t.Name)
	}
	if best := config.Nearest(name, names); best != "" {
		return fmt.Sprintf("unknown tool %q; did you mean %s?", word, best)
	}
	return fmt.Sprintf("unknown tool %q; `highwater help` lists them", word)
}

// lookup returns the tool with a name in any of its forms, or nil.
func lookup(name string) *Tool {
	name = strings.TrimPrefix(strings.TrimSuffix(name, ".sh"), "kafka-")
	list := tools()
	for i := range list {
		if list[i].Name == name || list[i].program() == name {
			return &list[i]
		}
	}
	return nil
}

// runVersion implements highwater version.
func runVersion(e *tool.Env) int {
	if asksForHelp(e.Args) {
		e.Println("Prints Highwater's release, its commit, and the release of Kafka that it is compatible with.\n\n  highwater version")
		return 0
	}
	e.Println(tool.VersionLine())
	return 0
}

// runLinks creates symbolic links to this binary under the names of Kafka's tools. This allows
// scripts written for the bin directory of a Kafka distribution to find every tool in the expected
// place.
func runLinks(e *tool.Env) int {
	if len(e.Args) != 1 || strings.HasPrefix(e.Args[0], "-") {
		e.Errorf("usage: highwater links DIR\nCreates links to this binary in DIR: highwater, and kafka-NAME and kafka-NAME.sh for every tool.\n\n  highwater links /usr/local/bin")
		return 1
	}
	self, err := os.Executable()
	if err == nil {
		self, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		e.Errorf("highwater links: find this binary: %v", err)
		return 1
	}
	dir := e.Args[0]
	if err := os.MkdirAll(dir, 0o777); err != nil {
		e.Errorf("highwater links: %v", err)
		return 1
	}
	n, status := 0, 0
	if own := filepath.Join(dir, "highwater"); own != self { // for commands that Kafka doesn't have
		if err := link(self, own); err != nil {
			e.Errorf("highwater links: %v", err)
			status = 1
		} else {
			n++
		}
	}
	for _, t := range tools() {
		if t.Own {
			continue
		}
		for _, name := range []string{t.program(), t.program() + ".sh"} {
			if err := link(self, filepath.Join(dir, name)); err != nil {
				e.Errorf("highwater links: %v", err)
				status = 1
				continue
			}
			n++
		}
	}
	e.Printf("%d links to %s in %s\n", n, self, dir)
	return status
}

// link creates one symbolic link, replacing an existing link, but never any other kind of file.
func link(self, path string) error {
	info, err := os.Lstat(path)
	switch {
	case err == nil && info.Mode()&os.ModeSymlink == 0:
		return fmt.Errorf("%s exists and is not a link; remove it or choose another directory", path)
	case err == nil:
		if err := os.Remove(path); err != nil {
			return err
		}
	case !errors.Is(err, os.ErrNotExist):
		return err
	}
	return os.Symlink(self, path)
}
