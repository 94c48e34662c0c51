package serve

import (
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestRelaxTimers(t *testing.T) {
	f := func(before, want time.Duration) {
		t.Helper()
		if _, _, err := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(before), 0); err != 0 {
			t.Skip("this build can't set the slack: ", err)
		}
		relaxTimers()
		const threads = 50 // old and new ones
		var locked, all sync.WaitGroup
		locked.Add(threads)
		for range threads {
			all.Go(func() {
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				if got := currentSlack(); got != want {
					t.Errorf("a thread has a slack of %v, want %v", got, want)
				}
				locked.Done()
				locked.Wait()
			})
		}
		all.Wait()
	}
	f(time.Microsecond, time.Microsecond)
	f(defaultSlack, timerSlack)
}
