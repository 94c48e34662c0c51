//go:build integration

package year

import (
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit/wait"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

func hasFastClock() bool { return clock != 0 }

// startClock prepares the process for its fast clock.
func startClock() {
	clock = time.Date(2027, 1, 1, 8, 0, 0, 0, time.UTC).UnixNano()
	wait.Patience = 15 * time.Minute // a request in flight must survive a few jumps

	// The collector paces itself by the clock. So the test runs it, and not during a measurement.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(2 << 30)
	if *days > heapSettled {
		runtime.MemProfileRate = 1024
	}
	go func() { // an empty write tells the watchdog that the clock moves
		for range time.Tick(time.Minute) {
			_, _ = syscall.Write(syscall.Stdout, nil)
		}
	}()
}

// pass lets time go by in jumps. After each, the timers that are due fire once.
func pass(d time.Duration) {
	defer runtime.GC()
	if *jump == 0 {
		time.Sleep(d)
		return
	}
	end := time.Now().Add(d)
	for awaitIdle(); time.Until(end) > 0; awaitIdle() {
		clock += int64(min(*jump, time.Until(end)))
	}
}

// awaitIdle returns when all work is done that doesn't wait for a timer. It sleeps for an odd time,
// so that no other timer begins new work at the same moment.
func awaitIdle() { time.Sleep(time.Millisecond + 7*time.Nanosecond) }

func realTime(t *testing.T) time.Duration { return kernelClock(t, unix.CLOCK_MONOTONIC) }
func cpuTime(t *testing.T) time.Duration  { return kernelClock(t, unix.CLOCK_PROCESS_CPUTIME_ID) }

func kernelClock(t *testing.T, id int32) time.Duration {
	var now unix.Timespec
	must(t, unix.ClockGettime(id, &now))
	return time.Duration(now.Nano())
}
