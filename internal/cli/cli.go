package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"sort"
	"strings"
	"sync"
	"syscall"
)

// Env is a tool's environment: its name, arguments, streams and context.
type Env struct {
	Name   string   // the tool's own name, "kafka-topics"
	Args   []string // the arguments after the name
	Stdin  io.Reader
	Stdout io.Writer // buffered; flushed by Flush and when the tool returns
	Stderr io.Writer // not buffered; each write flushes Stdout first
	// Context ends when the process receives SIGINT or SIGTERM. Tools that run until interrupted
	// return shortly afterwards. The signal also terminates tools that ignore Context; see Main.
	Context context.Context
	// A tool calls Stoppable if it shuts down by itself once Context is done. Otherwise the first
	// signal terminates the process immediately, with the exit status that a shell would report.
	Stoppable func()

	// hint explains why the tool has failed if Kafka's message doesn't. See Run.
	hint string
}

// Tool is one entry of the table in tools.go.
type Tool struct {
	Name    string // "topics": kafka-topics, kafka-topics.sh and `highwater topics`
	Summary string
	Run     func(*Env) int // returns the exit status
	Own     bool           // our own tool, not Kafka's: it has no kafka- name
}

// run runs a tool. Its hint is printed as a log line, so scripts still find Kafka's exact message.
func (e *Env) run(tool func(*Env) int) int {
	status := tool(e)
	if e.hint != "" {
		e.log().Line("WARN", "highwater", e.hint)
	}
	return status
}

// Printf writes to standard output.
func (e *Env) Printf(format string, args ...any) { fmt.Fprintf(e.Stdout, format, args...) }

// Println writes to standard output.
func (e *Env) Println(args ...any) { fmt.Fprintln(e.Stdout, args...) }

// Errorf writes a line to standard error.
func (e *Env) Errorf(format string, args ...any) { fmt.Fprintf(e.Stderr, format+"\n", args...) }

// log returns a log that writes to standard error.
func (e *Env) log() *toolLog { return newLog(e.Stderr) }

// newAdmin creates an admin client that ends with the tool's context and logs to standard error.
func (e *Env) newAdmin(props []Property) (*admin, error) { return newAdmin(e.Context, e.Stderr, props) }

// Flush writes out the buffered standard output.
func (e *Env) Flush() {
	if f, ok := e.Stdout.(interface{ Flush() error }); ok {
		// If the reader has gone away, SIGPIPE terminates the tool. Any other error will be
		// reported by the next write.
		_ = f.Flush()
	}
}

// signalled is the cancellation cause of Env.Context: the signal that the process received.
type signalled struct{ os.Signal }

func (s signalled) Error() string { return "got signal " + s.String() }

// stopped returns the error that ends a tool after a signal, with the exit status that a shell
// would report.
func (e *Env) stopped() stop {
	var s signalled
	if errors.As(context.Cause(e.Context), &s) && s.Signal == syscall.SIGTERM {
		return stop(143)
	}
	return stop(130)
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
	tool, args := find(argv)
	if tool == nil {
		return 1
	}
	out := &lockedOut{w: bufio.NewWriterSize(os.Stdout, 1<<16)}
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	var once sync.Once
	stoppable := func() {
		once.Do(func() {
			c := make(chan os.Signal, 1)
			signal.Notify(c, os.Interrupt, syscall.SIGTERM)
			go func() { // ends with the process
				select {
				case sig := <-c:
					// As in a JVM, a second SIGTERM does not interrupt an orderly shutdown, because
					// supervisors that signal both a process and its process group send it twice. c
					// therefore stays registered for SIGTERM: ignoring the signal from here on
					// would leave a window in which it kills the process. A second interrupt must
					// come from a user at a terminal, so it terminates the process immediately.
					signal.Reset(os.Interrupt)
					cancel(signalled{sig})
				case <-ctx.Done():
				}
			}()
		})
	}
	name := tool.Name
	if !tool.Own {
		name = "kafka-" + name
	}
	e := &Env{
		Name: name, Args: args, Stdin: os.Stdin, Stdout: out, Stderr: flushingErr{out, os.Stderr},
		Context: ctx, Stoppable: stoppable,
	}
	e.Args = addBootstrap(e, tool.Name, args, nearby)
	status := e.run(tool.Run)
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
	base := strings.TrimSuffix(filepath.Base(argv[0]), ".sh")
	if t := lookup(strings.TrimPrefix(base, "kafka-")); t != nil && !t.Own && strings.HasPrefix(base, "kafka-") {
		return t, argv[1:]
	}
	if argv[0] == containerRun {
		return lookup("container"), argv[1:]
	}
	if len(argv) < 2 {
		return lookup("help"), nil
	}
	word := argv[1]
	switch word {
	case "-h", "-help", "--help":
		word = "help"
	case "-v", "-version", "--version":
		word = "version"
	}
	if t := lookup(strings.TrimPrefix(strings.TrimSuffix(word, ".sh"), "kafka-")); t != nil {
		return t, argv[2:]
	}
	fmt.Fprintf(os.Stderr, "highwater: %s\n", unknownTool(argv[1]))
	return nil, nil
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
	best, near := "", 3 // with more typing errors than this, a suggestion would be a guess
	for _, t := range tools() {
		if d := typos(name, t.Name); d < near && d < len(name) {
			best, near = t.Name, d
		}
	}
	if best != "" {
		return fmt.Sprintf("unknown tool %q; did you mean %s?", word, best)
	}
	return fmt.Sprintf("unknown tool %q; `highwater help` lists them", word)
}

// typos returns the edit distance between a and b: the number of letters to insert, remove or
// replace.
func typos(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], cost
		}
	}
	return row[len(b)]
}

func lookup(name string) *Tool {
	list := tools()
	for i := range list {
		if list[i].Name == name {
			return &list[i]
		}
	}
	return nil
}

func runHelp(e *Env) int {
	if len(e.Args) > 0 {
		if t := lookup(strings.TrimPrefix(strings.TrimSuffix(e.Args[0], ".sh"), "kafka-")); t != nil && t.Name != "help" {
			inner := *e
			inner.Args = []string{"--help"}
			inner.Name = t.Name
			if !t.Own {
				inner.Name = "kafka-" + t.Name
			}
			// The user asked for help, so print it to standard output rather than standard error.
			inner.Stderr = e.Stdout
			t.Run(&inner)
			return 0
		}
		e.Errorf("highwater: %s", unknownTool(e.Args[0]))
		return 1
	}
	e.Println("highwater TOOL [ARGUMENT…]: Apache Kafka's log and quorum, and its tools, in one binary.")
	for _, own := range []bool{true, false} {
		if own {
			e.Println("\nOwn commands:")
		} else {
			e.Println("\nKafka's tools (`highwater links DIR` creates kafka-NAME and kafka-NAME.sh for each):")
		}
		var list []Tool
		for _, t := range tools() {
			if t.Own == own {
				list = append(list, t)
			}
		}
		sort.Slice(list, func(i, j int) bool { return list[i].Name < list[j].Name })
		for _, t := range list {
			e.Printf("  %-22s %s\n", t.Name, t.Summary)
		}
	}
	e.Println("\n`highwater help TOOL` shows a tool's options.")
	return 0
}

// runLinks creates symbolic links to this binary under the names of Kafka's tools. This allows
// scripts written for the bin directory of a Kafka distribution to find every tool in the expected
// place.
func runLinks(e *Env) int {
	if len(e.Args) != 1 || strings.HasPrefix(e.Args[0], "-") {
		e.Errorf("usage: highwater links DIR\nCreates links to this binary in DIR: highwater, and kafka-NAME and kafka-NAME.sh for every tool.")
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
		for _, name := range []string{"kafka-" + t.Name, "kafka-" + t.Name + ".sh"} {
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
