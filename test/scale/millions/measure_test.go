//go:build integration

package millions

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// cpu returns the time that all threads of a node have used. Unlike /proc, the clock of a process
// counts fractions of a millisecond.
func (c *cluster) cpu(n peer.Node) time.Duration {
	const scheduledTime = 2 // as in clock_getcpuclockid
	var now unix.Timespec
	must.Succeed(c.t, unix.ClockGettime(int32(^n.PID()<<3|scheduledTime), &now))
	return time.Duration(now.Nano())
}

// peakMiB returns the most resident memory that a node has had.
func (c *cluster) peakMiB(n peer.Node) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	must.Succeed(c.t, err)
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kiB int
	_, err = fmt.Sscan(rest, &kiB)
	must.Succeed(c.t, err)
	return kiB >> 10
}

// rest waits until each node uses less than a twentieth of a core.
func (c *cluster) rest() {
	const interval = 100 * time.Millisecond
	ctx, before := c.Patient(), make([]time.Duration, len(c.Nodes))
	for busy := true; busy; {
		select {
		case <-ctx.Done():
			c.t.Fatal("the controllers don't come to rest")
		case <-time.After(interval):
		}
		busy = false
		for i, n := range c.Nodes {
			if c.IsLive(n) {
				now := c.cpu(n)
				busy, before[i] = busy || now-before[i] > interval/20, now
			}
		}
	}
}

// measure returns the active controller's CPU time for an event, including the garbage collection
// and the snapshots that follow it. The event must commit at least so many records.
func (c *cluster) measure(name string, records int, event func()) time.Duration {
	c.t.Helper()
	before := c.quorum()
	active := c.Nodes[c.active]
	defer c.profile(name, active)()
	began := c.cpu(active)
	event()
	c.rest()
	took, after := c.cpu(active)-began, c.quorum()
	if n := int(after.HighWatermark - before.HighWatermark); n < records {
		c.t.Fatalf("%s: %d records were committed, want at least %d", name, n, records)
	}
	if after.LeaderEpoch != before.LeaderEpoch {
		c.t.Logf("%s: an election has disturbed the measurement", name)
	}
	return took
}

// profile lets perf record a node, if -profiles is set. A later round replaces the file.
func (c *cluster) profile(name string, n peer.Node) (stop func()) {
	if *profiles == "" {
		return func() {}
	}
	perf := exec.Command("perf", "record", "-e", "cpu-clock", "-g", "-N", "-p", strconv.Itoa(n.PID()), "-o", filepath.Join(*profiles, name+".data"))
	must.Succeed(c.t, perf.Start())
	<-time.After(time.Second) // for perf to attach
	return func() {
		must.Succeed(c.t, perf.Process.Signal(os.Interrupt))
		_ = perf.Wait() // it reports the signal
	}
}

// samples has one figure from each round.
type samples []time.Duration

// String returns the median, and the worst case in brackets.
func (s samples) String() string {
	if len(s) == 0 {
		return ""
	}
	ms := func(d time.Duration) string { return strconv.FormatFloat(d.Seconds()*1000, 'f', 1, 64) }
	s = slices.Sorted(slices.Values(s))
	if len(s) == 1 {
		return ms(s[0]) + " ms"
	}
	return fmt.Sprintf("%s ms (%s)", ms(s[len(s)/2]), ms(s[len(s)-1]))
}
