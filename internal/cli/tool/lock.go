package tool

import (
	"os"
	"syscall"
)

// LockHolder returns the id of the process that holds the POSIX record lock on a file, or 0 if
// there is no such process or if it can't be determined. It neither takes a lock nor creates a
// file.
func LockHolder(name string) int {
	f, err := os.Open(name)
	if err != nil {
		return 0
	}
	defer f.Close()
	l := syscall.Flock_t{Type: syscall.F_WRLCK}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &l); err != nil || l.Type == syscall.F_UNLCK {
		return 0
	}
	return int(l.Pid)
}
