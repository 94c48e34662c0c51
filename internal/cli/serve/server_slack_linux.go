package serve

// A node under a light load falls idle and wakes up thousands of times a second. Each time, Go's
// monitor thread starts to poll in naps of 20 µs, and a thread that looks for work in naps of 3 µs.
// Those naps cause many of the node's context switches, and rarely find anything to do.
//
// Go has no setting for them. But Linux may end any nap late by the thread's timer slack, which is
// 50 µs by default. It delays nothing that a socket, a disk or another thread wakes. Timers do end
// later by as much, and so does the handover of a processor whose thread is blocked in a call.

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack comes from measurements with test/perf. More saved no further CPU time.
const timerSlack, defaultSlack = 250 * time.Microsecond, 50 * time.Microsecond

// relaxTimers sets the timer slack of all threads, unless the node was started with another one
// than the default, as with systemd's TimerSlackNSec=49us. Later threads inherit it.
func relaxTimers() {
	if currentSlack() == defaultSlack {
		// It fails in a build with cgo, which then only needs more CPU time.
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	}
}

// currentSlack returns 0 if the system doesn't tell.
func currentSlack() time.Duration {
	n, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(n)
}
