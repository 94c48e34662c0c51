//go:build integration

package chaos

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/test/peer"
)

var (
	restartRounds = flag.Int("restarts", 1, "how often all nodes are restarted in turn under load")
	rollPause     = flag.Duration("roll-pause", 500*time.Millisecond, "the --pause of highwater roll in TestRollingRestart")
	leadAfter     = flag.Duration("lead-after", time.Millisecond, "the --lead-after of highwater roll")
)

// TestRollingRestart runs `highwater roll` under load from clients with their usual settings. No
// client should report an error. The test prints how long their writes paused.
func TestRollingRestart(t *testing.T) {
	c := newCluster(t, "min.insync.replicas=2")
	l := c.load(usual, "segment.bytes=4194304")
	for _, b := range l.books {
		b.reserve(*restartRounds * 150_000)
	}
	pause(4 * *rollPause) // the JVM compiles its code first
	var stops []time.Time
	var stolen []time.Duration // at each of the stops
	mark := func(int) { stops, stolen = append(stops, time.Now()), append(stolen, stolenTime()) }
	for range *restartRounds {
		c.roll(*rollPause, mark)
		pause(*rollPause)
	}
	l.progress("after the restarts")
	mark(0)
	l.finish()
	t.Logf("the hypervisor withheld %v of CPU time in %v", stolen[len(stolen)-1]-stolen[0], stops[len(stops)-1].Sub(stops[0]).Round(time.Second))
	for _, b := range l.books {
		for i, d := range b.longestPauses(stops, wholeClient) {
			if d > 50*time.Millisecond {
				t.Logf("%s paused for %v in restart %d, when the hypervisor withheld %v", b.topic, d, i+1, stolen[i+1]-stolen[i])
			}
		}
		report := func(of string, stream func(ack) int32) {
			all := b.longestPauses(stops, stream)
			var calm []time.Duration
			for i, d := range all {
				if !busyHost(stolen[i+1]-stolen[i], stops[i+1].Sub(stops[i])) {
					calm = append(calm, d)
				}
			}
			t.Logf("%s, longest pause of %s: %s; without a busy host: %s", b.topic, of, summary(all), summary(calm))
		}
		report("the client", wholeClient)
		report("a partition", func(a ack) int32 { return a.partition })
	}
}

// busyHost reports whether the hypervisor withheld 5 % or more of the CPU time during a period.
func busyHost(stolen, period time.Duration) bool {
	return stolen >= period*time.Duration(runtime.NumCPU())/20
}

// summary formats the longest pauses of some restarts.
func summary(pauses []time.Duration) string {
	if len(pauses) == 0 {
		return "no restarts"
	}
	slices.Sort(pauses)
	return fmt.Sprintf("%d restarts, %s, p99 %v", len(pauses), spread(pauses), pauses[(len(pauses)*99-1)/100])
}

func wholeClient(ack) int32 { return 0 }

// stolenTime returns how long the CPUs of this virtual machine have waited for its host, or 0 if
// that is unknown. A busy host pauses all nodes and clients at once.
func stolenTime() time.Duration {
	stat, _ := os.ReadFile("/proc/stat")
	var other, ticks int64
	_, _ = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d %d", &other, &other, &other, &other, &other, &other, &other, &ticks)
	return time.Duration(ticks) * 10 * time.Millisecond
}

// reserve makes room for n more records. Growing a large slice stalls this process for longer than
// the pauses that it measures.
func (b *book) reserve(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.acks, b.reads = slices.Grow(b.acks, n), slices.Grow(b.reads, n)
}

// roll runs `highwater roll` and restarts the nodes that it names. It calls before with the index
// of each.
func (c *cluster) roll(between time.Duration, before func(node int)) {
	c.t.Helper()
	var restarted []int
	for try := 0; restarted == nil; try++ {
		// The double space distinguishes the command in the plan from its output.
		roll := c.operate("roll --yes --pause "+between.String()+" --lead-after "+leadAfter.String()+" --restart", "echo please  restart {id}")
		for id, ok := roll.next("please restart "); ok; id, ok = roll.next("please restart ") {
			i := int(id[0] - '1')
			before(i)
			if err := c.Nodes[i].Stop(); err != nil {
				c.t.Fatal(err)
			}
			if n := c.Nodes[i]; n.Software() == peer.Highwater && !strings.Contains(n.Output(), "linger=1.2s") {
				c.t.Errorf("node %d has not kept its connections open for the roll", i+1)
			}
			if _, err := c.Nodes[i].Start(); err != nil {
				c.t.Fatal(err)
			}
			restarted = append(restarted, i)
		}
		// It rightly refuses to begin while a voter is slow.
		if !roll.ends(0, "Restarted 3 nodes") && (restarted != nil || try == 5) {
			c.t.Fatal("roll failed")
		}
	}
	slices.Sort(restarted)
	if !slices.Equal(restarted, []int{0, 1, 2}) {
		c.t.Errorf("restarted: %v", restarted)
	}
}

// longestPauses returns the longest time between two acknowledgements of one stream, for each
// period between two marks. A pause belongs to the period in which it ends.
func (b *book) longestPauses(marks []time.Time, stream func(ack) int32) []time.Duration {
	pauses := make([]time.Duration, len(marks)-1)
	var last [partitions]time.Time
	for _, a := range b.acks {
		if i, _ := slices.BinarySearchFunc(marks, a.acked, time.Time.Compare); i > 0 && i < len(marks) {
			pauses[i-1] = max(pauses[i-1], a.acked.Sub(last[stream(a)]).Round(time.Millisecond))
		}
		last[stream(a)] = a.acked
	}
	return pauses
}
