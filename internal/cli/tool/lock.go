package tool

import (
	"os"
	"syscall"
)

// LockHolder returns the process that holds the POSIX record lock on a file. It neither takes a
// lock nor creates a file. The pid of a holder is 0 or negative if it can't be seen from here, as
// in another container.
func LockHolder(name string) (pid int, held bool, err error) {
	f, err := os.Open(name)
	if os.IsNotExist(err) {
		return 0, false, nil
	} else if err != nil {
		return 0, false, err
	}
	defer f.Close()
	l := syscall.Flock_t{Type: syscall.F_WRLCK}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &l); err != nil || l.Type == syscall.F_UNLCK {
		return 0, false, err
	}
	return int(l.Pid), true, nil
}
