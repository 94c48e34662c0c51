package tool

import (
	"errors"
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/client"
)

// Exit is an error that ends a tool with an exit status, after all messages have been printed. Any
// function of a tool may return it; Run turns it into the exit status.
type Exit int

func (s Exit) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// Run runs main and returns the exit status. It passes any error that isn't an Exit to report.
func Run(main func() error, report func(error)) int {
	err := main()
	var s Exit
	switch {
	case err == nil:
		return 0
	case errors.As(err, &s):
		return int(s)
	}
	report(err)
	return 1
}

// Terse is an error of which a tool prints only the message.
type Terse string

func (t Terse) Error() string { return string(t) }

// Tersef returns a Terse error with a formatted message.
func Tersef(format string, args ...any) error { return Terse(fmt.Sprintf(format, args...)) }

// LineError returns the error for a line of a file.
func LineError(path string, line int, err error) error {
	return client.IllegalArgument(fmt.Sprintf("%s, line %d: %v", path, line, err))
}

// PrintTrace writes a Java stack trace without its frames: the first line and the causes.
func PrintTrace(e *Env, err error) {
	e.Errorf("%s", client.JavaLine(err))
	PrintCauses(e, err)
}

// PrintCauses writes the causes of an exception that the first line doesn't already mention.
func PrintCauses(e *Env, err error) {
	var j *client.JavaError
	if !errors.As(err, &j) {
		return
	}
	for in := j.Inner; in != nil; j, in = in, in.Inner {
		if !strings.Contains(j.Text, in.Text) {
			e.Errorf("Caused by: %s", in.Line())
		}
	}
}
