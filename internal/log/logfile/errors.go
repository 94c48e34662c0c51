package logfile

import (
	"errors"
	"fmt"
	"io/fs"
)

// CorruptError indicates that the content of a file failed its check. Such content is never served.
type CorruptError struct {
	File     string
	Position int64 // in the file, or -1 for the whole file
	Reason   string
	Err      error // the error whose text is in Reason, or nil

	Known bool  // it is about a damaged range that was found before
	End   int64 // the offset after that range, or 0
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

// CorruptAt returns a CorruptError for a position, or for the whole file if that is -1.
func CorruptAt(file string, pos int64, format string, args ...any) error {
	return &CorruptError{File: file, Position: pos, Reason: fmt.Sprintf(format, args...)}
}

// UnlessCorrupt returns nil for a *CorruptError, and any other error unchanged.
func UnlessCorrupt(err error) error {
	if _, corrupt := errors.AsType[*CorruptError](err); corrupt {
		return nil
	}
	return err
}

// IsNotExist reports whether err is about a missing file.
func IsNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// UnlessNotExist returns nil for the error about a missing file, and any other error unchanged.
func UnlessNotExist(err error) error {
	if IsNotExist(err) {
		return nil
	}
	return err
}
