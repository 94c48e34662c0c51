package tool

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/highwater/highwater/internal/client"
)

// Env is a tool's environment: its name, arguments, streams and context.
type Env struct {
	Name   string   // the tool's own name, "kafka-topics"
	Own    bool     // Kafka has no such tool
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
	// OnService prepares the process for BecomeService. It is nil if the tool shares its process.
	OnService func()
	// WatchOutput prepares it for WhileOutputIsRead, and is nil in the same case.
	WatchOutput func(gone func())
	// Local keeps the tool on the cluster that it names, even if that is a standby.
	Local bool
	// Native is set if the tool was called as highwater NAME, and so need not hide a failure as
	// Kafka's tool does. See Failf.
	Native bool
	// Defaults may add to the command line when it has been parsed. Its error is an Exit.
	Defaults func(*Env, *Line) error
	// DefaultFile is the client file that Defaults has added, or "". See ReadProperties.
	DefaultFile string

	// Hint explains why the tool has failed if Kafka's message doesn't. See Run.
	Hint string

	outcome *outcome // nil outside Run
}

// parsed is called by both parsers when they have read the arguments. Its error is an Exit.
func (e *Env) parsed(l *Line) error {
	if l.Has(JSON) {
		e.beginJSON()
	}
	if e.Defaults == nil {
		return nil
	}
	return e.Defaults(e, l)
}

// BecomeService is Stoppable for a command that runs unattended. From then on, the command survives
// the end of its output's reader, and SIGHUP ends Context too.
func (e *Env) BecomeService() {
	e.Stoppable()
	if e.OnService != nil {
		e.OnService()
	}
}

// Printf writes to standard output.
func (e *Env) Printf(format string, args ...any) { fmt.Fprintf(e.Stdout, format, args...) }

// Println writes to standard output.
func (e *Env) Println(args ...any) { fmt.Fprintln(e.Stdout, args...) }

// Errorf writes a line to standard error.
func (e *Env) Errorf(format string, args ...any) { fmt.Fprintf(e.Stderr, format+"\n", args...) }

// Log returns a log that writes to standard error.
func (e *Env) Log() *client.Log { return client.NewLog(e.Stderr) }

// NewAdmin creates an admin client that ends with the tool's context and logs to standard error.
func (e *Env) NewAdmin(props []client.Property) (*client.Admin, error) {
	if e.Local {
		props = client.Local(props)
	}
	return client.NewAdmin(e.Context, e.Stderr, props)
}

// Flush writes out the buffered standard output.
func (e *Env) Flush() {
	// If the reader has gone away, SIGPIPE terminates most tools. Any other error will be reported
	// by the next write.
	_ = e.FlushOutput()
}

// FlushOutput is Flush for a tool that must know whether its output was written.
func (e *Env) FlushOutput() error {
	if f, ok := e.Stdout.(interface{ Flush() error }); ok {
		return f.Flush()
	}
	return nil
}

// ErrOutput means that standard output takes nothing more.
var ErrOutput = errors.New("standard output can't be written")

// WhileOutputIsRead returns a Context that also ends, with the cause ErrOutput, when the reader of
// standard output has gone. A write then fails, instead of ending the process.
func (e *Env) WhileOutputIsRead() (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(e.Context)
	if e.WatchOutput != nil {
		e.WatchOutput(func() { cancel(ErrOutput) })
	}
	return ctx, func() { cancel(nil) }
}

// Signalled is the cancellation cause of Env.Context: the signal that the process received.
type Signalled struct{ os.Signal }

func (s Signalled) Error() string { return "got signal " + s.String() }

// Stopped returns the error that ends a tool after a signal, with the exit status that a shell
// would report.
func (e *Env) Stopped() Exit {
	s, _ := errors.AsType[Signalled](context.Cause(e.Context))
	switch s.Signal {
	case syscall.SIGHUP:
		return Exit(129)
	case syscall.SIGTERM:
		return Exit(143)
	}
	return Exit(130)
}

// Confirm asks whether to continue.
func (e *Env) Confirm() bool {
	e.Printf("Continue? [y/N] ")
	e.Flush()
	line, _ := bufio.NewReader(e.Stdin).ReadString('\n') // no answer means no
	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes"
}
