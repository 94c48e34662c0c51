package console

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// plainError replaces the text of a network error, which pages would show. The client still finds
// the cause.
type plainError struct {
	text  string
	cause error
}

func (e *plainError) Error() string { return e.text }
func (e *plainError) Unwrap() error { return e.cause }

// inPlainWords returns other errors unchanged, such as those about certificates.
func inPlainWords(address string, err error) error {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return &plainError{"nothing listens at " + address, err}
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return &plainError{address + " doesn't answer", err}
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return &plainError{"the connection to " + address + " has ended", err}
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return &plainError{address + " can't be reached", err}
	}
	return err
}

// plainConn is a connection whose errors are inPlainWords.
type plainConn struct {
	net.Conn
	address string
}

func (c plainConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, inPlainWords(c.address, err)
}

func (c plainConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, inPlainWords(c.address, err)
}
