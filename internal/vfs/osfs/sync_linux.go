package osfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/vfs"
)

func fdatasync(f *os.File) error {
	_, err := retry(func() (int, error) { return 0, unix.Fdatasync(int(f.Fd())) })
	return err
}

func fallocate(f *os.File, from, length int64) error {
	_, err := retry(func() (int, error) { return 0, unix.Fallocate(int(f.Fd()), 0, from, length) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return f.Truncate(from + length) // space isn't reserved, but the size is right
	}
	return err
}

// StartWriteback lets the kernel begin to write the whole pages of f between two positions. It must
// not wait for them: a wait would consume the error that a later Sync has to report.
func StartWriteback(f vfs.File, from, to int64) error {
	fd, ok := f.Fd()
	to -= to % int64(os.Getpagesize())
	if !ok || to <= from {
		return nil
	}
	switch err := unix.SyncFileRange(int(fd), from, to-from, unix.SYNC_FILE_RANGE_WRITE); err {
	case nil, unix.ENOSYS, unix.EOPNOTSUPP, unix.EPERM, unix.EACCES, unix.EINVAL, unix.ESPIPE, unix.EINTR, unix.EAGAIN, unix.ENOMEM:
		return nil // if the system lacks or refuses the call, the pages stay dirty
	default:
		return &fs.PathError{Op: "sync_file_range", Path: f.Name(), Err: err}
	}
}
