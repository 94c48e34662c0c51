package standby

import (
	"errors"
	"strings"
)

// Code goes with the text of an error in a message, so that the receiver needn't read the text.
// Release 0.6.0 neither sends nor reads it, and recognizes the errors below by their texts.
type Code string

// The codes.
const (
	Changed       Code = "changed"
	CannotRestore Code = "cannot-restore"
	Late          Code = "late" // only in a LogReading
	OtherError    Code = "other"
)

var coded = []struct {
	code Code
	err  error
}{{Changed, ErrChanged}, {CannotRestore, ErrCannotRestore}}

// CodeOf returns the code of an error that is not nil.
func CodeOf(err error) Code {
	for _, c := range coded {
		if errors.Is(err, c.err) {
			return c.code
		}
	}
	return OtherError
}

// Err returns the error that a node has reported, or nil if text is empty. It matches the code's
// error in errors.Is.
func (code Code) Err(text string) error {
	if text == "" {
		return nil
	}
	for _, c := range coded {
		if code == c.code || (code == "" && strings.HasSuffix(text, c.err.Error())) {
			return reported{text, c.err}
		}
	}
	return errors.New(text)
}

// reported is another node's error.
type reported struct {
	text  string
	cause error
}

func (r reported) Error() string { return r.text }
func (r reported) Unwrap() error { return r.cause }

// Failed returns the answer to a query that has failed.
func Failed(err error) *Answer { return &Answer{Error: err.Error(), Code: CodeOf(err)} }
