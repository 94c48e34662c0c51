package cli

import (
	"errors"
	"strconv"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
)

// JavaError is an error in the form in which a Java tool prints it: an exception's class and
// message. Error returns only the message; Line returns the first line of Java's stack trace.
type JavaError struct {
	Class string
	Text  string
	Code  int16      // Kafka's error code, 0 if it didn't come from a broker
	Inner *JavaError // the exception that an ExecutionException wraps
}

func (e *JavaError) Error() string { return e.Text }

// Line returns the first line of the stack trace.
func (e *JavaError) Line() string {
	if e.Text == "" {
		return e.Class
	}
	return e.Class + ": " + e.Text
}

func (e *JavaError) Unwrap() error {
	if e.Inner == nil {
		return nil
	}
	return e.Inner
}

// exception returns a JavaError with one of Kafka's own classes.
func exception(class, text string) *JavaError {
	return &JavaError{Class: "org.apache.kafka.common.errors." + class, Text: text}
}

// configException converts a configuration error to a *JavaError and returns other errors
// unchanged.
func configException(err error) error {
	var bad *config.Error
	if errors.As(err, &bad) {
		return &JavaError{Class: bad.Class, Text: bad.Text}
	}
	return err
}

// codeError returns the exception for an error code, or nil for code 0. message is the broker's
// error message; if it is nil or "", the exception has the code's standard message.
func codeError(code int16, message *string) *JavaError {
	if code == 0 {
		return nil
	}
	class := classOf(code)
	text := ""
	if message != nil {
		text = *message
	}
	if text == "" {
		var e *kerr.Error
		if errors.As(kerr.ForCode(code), &e) {
			text = e.Message()
		}
	}
	err := exception(class, text)
	err.Code = code
	return err
}

var classes = sync.OnceValue(func() map[int16]string {
	m := make(map[int16]string)
	for _, l := range strings.Split(strings.TrimSpace(errorClasses), "\n") {
		c, name, _ := strings.Cut(l, "\t")
		if n, err := strconv.ParseInt(c, 10, 16); err == nil {
			m[int16(n)] = name
		}
	}
	return m
})

func classOf(code int16) string {
	if c, ok := classes()[code]; ok && c != "-" {
		return c
	}
	return "UnknownServerException"
}

// executionError returns the exception that a Java future's get method throws for err.
func executionError(err error) *JavaError {
	var j *JavaError
	if !errors.As(err, &j) {
		j = &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: err.Error()}
	}
	return &JavaError{Class: "java.util.concurrent.ExecutionException", Text: j.Line(), Inner: j}
}

// cause returns the exception that an ExecutionException wraps, or err itself if it isn't an
// ExecutionException.
func cause(err error) error {
	var j *JavaError
	if errors.As(err, &j) && j.Inner != nil {
		return j.Inner
	}
	return err
}

// javaLine returns the first line of the stack trace for any error.
func javaLine(err error) string {
	var e interface{ Line() string }
	if errors.As(err, &e) {
		return e.Line()
	}
	return err.Error()
}

// illegalArgument returns Java's IllegalArgumentException.
func illegalArgument(text string) *JavaError {
	return &JavaError{Class: "java.lang.IllegalArgumentException", Text: text}
}

// printTrace writes a Java stack trace without its frames: the first line and the causes.
func printTrace(e *Env, err error) {
	e.Errorf("%s", javaLine(err))
	printCauses(e, err)
}

// printCauses writes the causes of an exception that the first line doesn't already mention.
func printCauses(e *Env, err error) {
	var j *JavaError
	if !errors.As(err, &j) {
		return
	}
	for in := j.Inner; in != nil; j, in = in, in.Inner {
		if !strings.Contains(j.Text, in.Text) {
			e.Errorf("Caused by: %s", in.Line())
		}
	}
}
