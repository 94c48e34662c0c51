package client

import (
	"errors"
	"slices"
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

// The exceptions that callers tell apart with IsException.
const (
	TimeoutException            = "TimeoutException"
	UnsupportedVersionException = "UnsupportedVersionException"
	SaslAuthenticationException = "SaslAuthenticationException"
	SslAuthenticationException  = "SslAuthenticationException"
)

// IsException reports whether err is one of these exceptions of Kafka's. Unlike JavaCode, it also
// recognizes those that the client raises itself.
func IsException(err error, classes ...string) bool {
	j, ok := errors.AsType[*JavaError](err)
	return ok && slices.ContainsFunc(classes, func(class string) bool { return j.Class == Exception(class, "").Class })
}

// Exception returns a JavaError with one of Kafka's own classes.
func Exception(class, text string) *JavaError {
	return &JavaError{Class: "org.apache.kafka.common.errors." + class, Text: text}
}

// ConfigException converts a configuration error to a *JavaError and returns other errors
// unchanged.
func ConfigException(err error) error {
	var bad *config.Error
	if errors.As(err, &bad) {
		return &JavaError{Class: bad.Class, Text: bad.Text}
	}
	return err
}

// CodeError returns the exception for an error code, or nil for code 0. message is the broker's
// error message; if it is nil or "", the exception has the code's standard message.
func CodeError(code int16, message *string) *JavaError {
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
	err := Exception(class, text)
	err.Code = code
	return err
}

// ExecutionError returns the exception that a Java future's get method throws for err.
func ExecutionError(err error) *JavaError {
	var j *JavaError
	if !errors.As(err, &j) {
		j = &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: err.Error()}
	}
	return &JavaError{Class: "java.util.concurrent.ExecutionException", Text: j.Line(), Inner: j}
}

// Cause returns the exception that an ExecutionException wraps, or err itself if it isn't an
// ExecutionException.
func Cause(err error) error {
	var j *JavaError
	if errors.As(err, &j) && j.Inner != nil {
		return j.Inner
	}
	return err
}

// JavaLine returns the first line of the stack trace for any error.
func JavaLine(err error) string {
	var e interface{ Line() string }
	if errors.As(err, &e) {
		return e.Line()
	}
	return err.Error()
}

// IllegalArgument returns Java's IllegalArgumentException.
func IllegalArgument(text string) *JavaError {
	return &JavaError{Class: "java.lang.IllegalArgumentException", Text: text}
}

// ErrorOf converts a *JavaError to an error. A nil pointer becomes a nil error.
func ErrorOf(j *JavaError) error {
	if j == nil {
		return nil
	}
	return j
}

// JavaCode returns the broker's error code from an error, 0 for nil, and -1 for any other error.
func JavaCode(err error) int16 {
	if err == nil {
		return 0
	}
	var j *JavaError
	if errors.As(err, &j) && j.Code != 0 {
		return j.Code
	}
	return kerr.UnknownServerError.Code
}

// RuntimeError wraps an exception as `throw new RuntimeException(e)` does in Java.
func RuntimeError(err error) error {
	var j *JavaError
	if !errors.As(err, &j) {
		return err
	}
	return &JavaError{Class: "java.lang.RuntimeException", Text: j.Line(), Inner: j}
}

// Denied reports whether an error is about credentials or permissions, so that waiting won't help.
func Denied(err error) bool {
	return IsException(err, "ClusterAuthorizationException", "TopicAuthorizationException", SaslAuthenticationException, SslAuthenticationException)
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
