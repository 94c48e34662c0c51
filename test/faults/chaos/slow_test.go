//go:build system

package chaos

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// delayDisk delays each write and sync of a node, until the result is called.
func (c *cluster) delayDisk(n peer.Node, delay time.Duration) (end func()) {
	const calls = "pwrite64,pwritev,fsync,fdatasync"
	trace := filepath.Join(c.t.TempDir(), "trace")
	cmd := exec.CommandContext(c.t.Context(), "strace", "-f", "-qq", "-p", strconv.Itoa(n.PID()), "-o", trace, "-s", "0", "-e", "signal=none",
		"-e", "trace="+calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds()))
	cmd.Stderr = os.Stderr
	c.must(cmd.Start())
	wait.Until(c.t, "a delayed call", func() bool {
		text, _ := os.ReadFile(trace) // strace may not have created it yet
		return strings.Contains(string(text), "write") || strings.Contains(string(text), "sync")
	})
	return func() {
		c.must(cmd.Process.Signal(syscall.SIGTERM))
		_ = cmd.Wait() // strace detaches, and then ends with the signal
	}
}

// roles returns how many partitions a node leads and is in sync with, as another node sees it.
func (c *cluster) roles(n peer.Node) (leads, inSync int) {
	m, err := c.view(except(c.Nodes, n)[0])
	c.must(err)
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if p.Leader == int32(n.ID()) {
				leads++
			}
			if slices.Contains(p.ISR, int32(n.ID())) {
				inSync++
			}
		}
	}
	return leads, inSync
}

// TestSlowDisk slows down the disk of the active controller under load. The node should lose its
// leaders, its places in the ISRs and its office. Afterwards it should get the first two back.
func TestSlowDisk(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "min.insync.replicas=2", "leader.imbalance.check.interval.seconds=1")
	l := c.load([]kind{fast})
	var n peer.Node
	wait.Until(c.t, "an active controller", func() bool { n = c.activeController(); return n != nil })
	wait.Until(c.t, "the preferred leaders", func() bool { leads, _ := c.roles(n); return leads == partitions/3 })

	end, begin := c.delayDisk(n, 200*time.Millisecond), time.Now()
	wait.Until(c.t, "the bypass", func() bool { leads, inSync := c.roles(n); return leads+inSync == 0 })
	t.Logf("the leaders had moved after %v", time.Since(begin).Round(time.Millisecond))
	wait.Until(c.t, "another active controller", func() bool { active := c.activeController(); return active != nil && active != n })
	t.Logf("the controller had resigned after %v", time.Since(begin).Round(time.Millisecond))
	l.progress("without the slow disk")
	wait.Until(c.t, "doctor's finding", func() bool {
		out, _ := peer.Tool(peer.Highwater, "doctor", "--bootstrap-server", c.Nodes[0].Addr()).CombinedOutput() // it fails if it finds something
		return strings.Contains(string(out), "slow or full, or was a short while ago: "+n.Data())
	})
	if leads, inSync := c.roles(n); leads+inSync > 0 {
		t.Errorf("the slow node leads %d partitions again, and is in %d ISRs", leads, inSync)
	}

	end()
	begin = time.Now()
	wait.Until(c.t, "the return", func() bool { leads, inSync := c.roles(n); return leads == partitions/3 && inSync == partitions })
	t.Logf("the leaders had returned %v after the disk was fast again", time.Since(begin).Round(time.Millisecond))
	l.finish()
}
