package osfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// CheckWritable returns an error if owner and mode keep this process from changing a file or a
// directory. It opens nothing, and leaves other faults to the caller's reads.
func (f *FS) CheckWritable(name string) error {
	path := f.path(name)
	if err := unix.Access(path, unix.W_OK); errors.Is(err, unix.EACCES) {
		return withOwner(&fs.PathError{Op: "write", Path: path, Err: err})
	}
	return nil
}

// withOwner adds the file's owner to "permission denied". For a new file, it is the directory's.
func withOwner(err error) error {
	denied, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(err, unix.EACCES) {
		return err
	}
	var st unix.Stat_t
	subject := "it"
	if unix.Stat(denied.Path, &st) != nil {
		if unix.Stat(filepath.Dir(denied.Path), &st) != nil {
			return err
		}
		subject = "its directory"
	}
	cause := fmt.Errorf("%w (%s belongs to %s with mode %03o, and this process runs as %s)", denied.Err, subject, userName(int(st.Uid)), st.Mode&0o777, userName(os.Geteuid()))
	return &fs.PathError{Op: denied.Op, Path: denied.Path, Err: cause}
}

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return fmt.Sprint("user ", uid)
}
