package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
)

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// ErrNoSpace is wrapped by the error of a write that fails because the disk is full.
var ErrNoSpace error = syscall.ENOSPC

// NoSpace reports whether an operation failed because the disk is full or a quota is used up.
func NoSpace(err error) bool { return errors.Is(err, ErrNoSpace) || errors.Is(err, syscall.EDQUOT) }

// Allocated returns how much of a file takes space on the disk. That is less than its size if the
// file has holes, as after File.Allocate on a file system that can't reserve space.
func Allocated(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return min(st.Blocks*512, info.Size())
	}
	return info.Size()
}

// ErrUnreadable is wrapped by the error of a read that fails because of a bad sector.
var ErrUnreadable error = syscall.EIO

// ErrTooLarge is wrapped by the error of ReadFile if the file is larger than max bytes.
var ErrTooLarge = errors.New("file is too large")

// ErrNoDescriptors is wrapped by the error of Open, Create, ReadFile or List if the process or the
// system has run out of file descriptors. It doesn't indicate a problem with the disk. The call
// will succeed once other files have been closed.
var ErrNoDescriptors = errors.New("out of file descriptors")

// DiskFailed reports whether err is an operating system error that means that the disk, or the
// connection to it, has failed. It returns false if a file is missing, too short or corrupt, or if
// the process has run out of file descriptors.
func DiskFailed(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && !isNotExist(err) && !errors.Is(err, ErrNoDescriptors) && errno != syscall.EINTR
}

// TooLarge returns the error of ReadFile for a file of size bytes if the limit is max.
func TooLarge(name string, size, max int64) error {
	return fmt.Errorf("read %s: %w: %d bytes, at most %d are expected", name, ErrTooLarge, size, max)
}

// DeniedError is "permission denied", with the facts that explain it.
type DeniedError struct {
	Owner string // describes the file's owner and mode
	User  string // of this process: a name, or else a number
}

func (e *DeniedError) Error() string {
	return fmt.Sprintf("%v (%s, and this process runs as %s)", syscall.EACCES, e.Owner, e.User)
}

func (e *DeniedError) Unwrap() error { return syscall.EACCES }

// PermissionAdvice says how to repair a directory that has failed because of a file's owner or
// mode, as after sudo cp. It returns "" for other errors.
func PermissionAdvice(dir string, err error) string {
	denied, ok := errors.AsType[*DeniedError](err)
	if !ok {
		return ""
	}
	quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "/'" // the slash follows a link
	return fmt.Sprintf("as root, run `chown -R %s %s && chmod -R u+rwX %s`", denied.User, quoted, quoted)
}
