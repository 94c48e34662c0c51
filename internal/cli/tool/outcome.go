package tool

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf16"
)

// Many of Kafka's tools print an error to standard output, go on, and end with status 0. Under
// Kafka's names we must do the same. So a tool reports such an error with Failf, FailLine or
// Failed, and Run decides what follows from it.

// outcome is what a running tool has reported. Copies of an Env share it.
type outcome struct {
	mu       sync.Mutex
	failures []string  // guarded by mu; at most maxFailures
	document io.Writer // the real standard output, if --json is given
	result   any
}

// maxFailures bounds the memory of a tool that runs for days and fails for each record.
const maxFailures = 10_000

// Run runs a tool, and returns its exit status. Its hint is printed as a log line, so scripts still
// find Kafka's exact message.
func (e *Env) Run(tool func(*Env) int) int {
	e.outcome = new(outcome)
	status := tool(e)
	if e.Hint != "" {
		e.Log().Line("WARN", "highwater", e.Hint)
	}
	if status == 0 && e.Native && e.hasFailed() {
		status = 1
	}
	if e.WantsJSON() {
		if err := e.outcome.writeDocument(); err != nil {
			e.Errorf("%s: write standard output: %v", e.Name, err)
			return max(status, 1)
		}
	}
	return status
}

// Failf reports an error that Kafka's tool prints to standard output. The format has the line
// breaks. If the tool is Native, the text goes to standard error, and the status won't be 0.
func (e *Env) Failf(format string, args ...any) {
	e.Failed(fmt.Sprintf(format, args...))
	e.Warnf(format, args...)
}

// FailLine is Failf for a line that Kafka's tool prints to standard error.
func (e *Env) FailLine(format string, args ...any) {
	e.Failed(fmt.Sprintf(format, args...))
	e.Errorf(format, args...)
}

// Failed is Failf for an error that the tool prints in another way.
func (e *Env) Failed(text string) {
	if o := e.outcome; o != nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		if len(o.failures) < maxFailures {
			o.failures = append(o.failures, strings.TrimSpace(text))
		}
	}
}

func (e *Env) hasFailed() bool {
	e.outcome.mu.Lock()
	defer e.outcome.mu.Unlock()
	return len(e.outcome.failures) > 0
}

// Warnf is like Failf, for a warning. It leaves the status alone.
func (e *Env) Warnf(format string, args ...any) {
	if e.Native {
		e.Errorf("%s", strings.Trim(fmt.Sprintf(format, args...), "\n"))
	} else {
		e.Printf(format, args...)
	}
}

// beginJSON reserves standard output for the document. All text goes to standard error instead.
func (e *Env) beginJSON() {
	if e.outcome != nil && e.outcome.document == nil {
		e.outcome.document, e.Stdout, e.Native = e.Stdout, e.Stderr, true
	}
}

// WantsJSON reports whether an option with the mark JSON is given.
func (e *Env) WantsJSON() bool { return e.outcome != nil && e.outcome.document != nil }

// Result calls print, which prints v as text. With --json, it makes v the document instead. v is a
// struct or a pointer to one. Run encodes it when the tool has ended, and adds the field "errors".
// print may be nil.
func (e *Env) Result(v any, print func()) {
	if e.WantsJSON() {
		e.outcome.result = v
	} else if print != nil {
		print()
	}
}

func (o *outcome) writeDocument() (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	anyBytes := jsontext.AllowInvalidUTF8(true) // clients choose the names of groups
	var doc struct {
		Fields jsontext.Value `json:",embed"`
		Errors []string       `json:"errors"`
	}
	doc.Errors = o.failures
	if o.result != nil {
		if doc.Fields, err = json.Marshal(o.result, anyBytes, json.Deterministic(true)); err != nil {
			return err
		}
	}
	text, err := json.Marshal(doc, anyBytes, jsontext.WithIndent("  "))
	if err == nil {
		_, err = fmt.Fprintln(o.document, PrintableJSON(text))
	}
	return err
}

// PrintableJSON escapes the characters that JSON allows in a string, but a terminal may obey.
func PrintableJSON(text []byte) string {
	var b strings.Builder
	for _, r := range string(text) {
		if r < unicode.MaxASCII || strconv.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}
