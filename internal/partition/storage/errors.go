package storage

import (
	"errors"
	"fmt"
	"io/fs"
)

// ErrFailed is wrapped by every error of a log after a failed read, write or sync. The owner
// reports the log directory as failed and takes the partition offline. The log can be used again
// only after it is reopened, which recovers it.
var ErrFailed = errors.New("log failed")

// ErrClosed indicates that the log was closed or deleted.
var ErrClosed = errors.New("log is closed")

// CorruptError indicates that the content of a file failed its check. Such content is never served.
type CorruptError struct {
	File     string
	Position int64 // in the file, or -1 for the whole file
	Reason   string
	Err      error // the error whose text is in Reason, or nil

	known bool // it is about a Damage
}

func (e *CorruptError) Unwrap() error { return e.Err }

func (e *CorruptError) Error() string {
	if e.Position < 0 {
		return fmt.Sprintf("%s is corrupt: %s", e.File, e.Reason)
	}
	return fmt.Sprintf("%s is corrupt at byte %d: %s", e.File, e.Position, e.Reason)
}

// VersionError indicates that the version of a file is not supported by this program.
type VersionError struct {
	Version string // as written in the file
}

func (e *VersionError) Error() string { return fmt.Sprintf("unknown version %q", e.Version) }

// Corrupt returns a CorruptError for a whole file, with err as the reason.
func Corrupt(file string, err error) error {
	return &CorruptError{File: file, Position: -1, Reason: err.Error(), Err: err}
}

func corrupt(file string, pos int64, format string, args ...any) error {
	return &CorruptError{File: file, Position: pos, Reason: fmt.Sprintf(format, args...)}
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// unlessNotExist returns nil for the error about a missing file, and any other error unchanged.
func unlessNotExist(err error) error {
	if isNotExist(err) {
		return nil
	}
	return err
}
