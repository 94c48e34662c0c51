// Package kerr provides Kafka's error codes as Go errors, with one variable per code. With adds a
// specific message without changing the code, so errors.Is(err, kerr.NotLeaderOrFollower) holds
// with and without such a message. Handlers use Code to convert an error back to its code. The
// default messages are Kafka's. They come from franz-go where it uses the same ones, and otherwise
// from texts.go.
package kerr

import (
	"errors"
	"fmt"
	"strings"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
)

// Error is an error that Kafka's clients understand.
type Error struct {
	Code      int16
	Name      string // as in the protocol, for example NOT_LEADER_OR_FOLLOWER
	Retriable bool
	Text      string // specific message; if it is "", Message returns the code's default
}

var byCode = make(map[int16]*Error)

func define(code int16, name string, retriable bool) *Error {
	e := &Error{Code: code, Name: name, Retriable: retriable}
	byCode[code] = e
	return e
}

// maxText limits a message, which may quote names that a client chose. A response can't contain a
// string of 32 KiB, and it may repeat the message for each partition. The value is a guess.
const maxText = 4000

// With returns a copy of e with a specific message.
func (e *Error) With(format string, args ...any) *Error {
	c := *e
	c.Text = fmt.Sprintf(format, args...)
	if len(c.Text) > maxText {
		c.Text = strings.ToValidUTF8(c.Text[:maxText/2]+"..."+c.Text[len(c.Text)-maxText/2:], "")
	}
	return &c
}

// Message returns the message for the client: the one given to With, or else the code's default.
func (e *Error) Message() string {
	if e.Text != "" {
		return e.Text
	}
	if t := texts[e.Code]; t != "" {
		return t
	}
	if f := fkerr.TypedErrorForCode(e.Code); f != nil {
		return f.Description
	}
	return e.Name
}

func (e *Error) Error() string { return e.Name + ": " + e.Message() }

// Is reports whether target has the same code, for errors.Is.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// ForCode returns the error for a code. It returns nil for 0, and UnknownServerError for a code
// that doesn't exist in Kafka 4.4.
func ForCode(code int16) error {
	if code == 0 {
		return nil
	}
	if e, ok := byCode[code]; ok {
		return e
	}
	return UnknownServerError
}

// Code returns the code of err. It is 0 for nil and UNKNOWN_SERVER_ERROR for an error that is not
// one of Kafka's, which the caller should log.
func Code(err error) int16 {
	if err == nil {
		return 0
	}
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return UnknownServerError.Code
}

// Message returns the message belonging to Code(err), or nil if err is nil.
func Message(err error) *string {
	if err == nil {
		return nil
	}
	var e *Error
	if errors.As(err, &e) {
		m := e.Message()
		return &m
	}
	m := UnknownServerError.Message()
	return &m
}
