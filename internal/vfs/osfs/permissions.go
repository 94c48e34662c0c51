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

	"github.com/highwater/highwater/internal/vfs"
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

// withOwner puts a vfs.DeniedError in place of "permission denied". If the file can't be seen, it
// describes the nearest directory that can.
func withOwner(err error) error {
	if !errors.Is(err, unix.EACCES) {
		return err
	}
	switch e := err.(type) {
	case *fs.PathError:
		if e.Op == "remove" {
			e.Err = denied(filepath.Dir(e.Path))
		} else {
			e.Err = denied(e.Path)
		}
	case *os.LinkError:
		e.Err = denied(filepath.Dir(e.New))
	}
	return err
}

func denied(path string) error {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil {
		if path == filepath.Dir(path) {
			return unix.EACCES
		}
		path = filepath.Dir(path)
	}
	owner := fmt.Sprintf("%s belongs to %s with mode %03o", filepath.Base(path), userName(int(st.Uid)), st.Mode&0o777)
	return &vfs.DeniedError{Owner: owner, User: userName(os.Geteuid())}
}

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
