//go:build integration

package chaos

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// TestLab runs `highwater lab` as a user would and checks its report.
func TestLab(t *testing.T) {
	tmp := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := command(ctx, peer.Tool(peer.Highwater, "lab").Args)
	c.Env = append(os.Environ(), "TMPDIR="+tmp)
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%s", out)
	for _, want := range []string{
		`(?m)^4\. kill -9 \d+: that is node (\d), which leads partition 0`,
		`no write acknowledged for \d+ ms`,
		`in sync 1 2 3\n.*Ready after \d+ ms`,
		`1 \d+ +leader epoch 1 starts at offset \d+`,
		`(?m)^7\. kill -STOP \d+: that freezes node \d, which leads partition 0.*\n(   .*\n)+   All partitions had a live leader after \d+ ms`,
		`(?m)^8\. kill -CONT \d+: .*\n(.*in sync 1 2 3\n){3}   After \d+ ms`,
		`(?m)^Writes paused for \d+ ms when a node was killed, and for \d+ ms when one was frozen\.`,
		`\d{4,} records were acknowledged\. Each exists exactly once`,
		`All stopped cleanly`,
		`(?m)^No acknowledged record was lost\.`,
	} {
		if !regexp.MustCompile(want).Match(out) {
			t.Errorf("the report does not match %q", want)
		}
	}
	if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
}

// TestLabEndsEarly ends `highwater lab` while a node is frozen. No node may be left behind.
func TestLabEndsEarly(t *testing.T) {
	t.Parallel()
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			d := &devCluster{t: t, cmd: command(t.Context(), peer.Tool(peer.Highwater, "lab").Args)}
			d.cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
			d.cmd.Stdout, d.cmd.Stderr = d, d
			d.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // as in a terminal
			if err := d.cmd.Start(); err != nil {
				t.Fatal(err)
			}
			frozen := d.await(`kill -STOP (\d+)`)
			awaitStates := func(what string, holds func(map[string]string) bool) {
				wait.For(t, what, func() error {
					if states := processStates(d.cmd.Process.Pid); !holds(states) {
						return fmt.Errorf("the processes are %v\n%s", states, d.printed())
					}
					return nil
				})
			}
			awaitStates("a frozen node", func(states map[string]string) bool { return states[frozen] == "T" })
			if err := d.cmd.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			if d.cmd.Wait() == nil {
				t.Errorf("the exit status is 0\n%s", d.printed())
			}
			awaitStates("the end of all nodes", func(states map[string]string) bool { return len(states) == 0 })
		})
	}
}

// processStates returns the state of each live process of a session, by process ID.
func processStates(session int) map[string]string {
	states := map[string]string{}
	names, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, name := range names {
		stat, _ := os.ReadFile(name) // empty if the process has ended
		// After the command's name come the state, the parent, the group and the session.
		f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(f) > 3 && f[3] == strconv.Itoa(session) && f[0] != "Z" {
			states[filepath.Base(filepath.Dir(name))] = f[0]
		}
	}
	return states
}

// devCluster is a running `highwater dev --nodes 3` or `highwater lab`.
type devCluster struct {
	t     *testing.T
	cmd   *exec.Cmd
	stdin io.Writer
	dir   string
	mu    sync.Mutex
	out   bytes.Buffer // guarded by mu
}

func (d *devCluster) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.out.Write(p)
}

func (d *devCluster) printed() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.out.String()
}

// await waits for output that matches the pattern and returns the first group.
func (d *devCluster) await(pattern string) string {
	d.t.Helper()
	var m []string
	wait.For(d.t, fmt.Sprintf("the tool to print %q", pattern), func() error {
		out := d.printed()
		m = regexp.MustCompile(pattern).FindStringSubmatch(out)
		if m == nil {
			return fmt.Errorf("it printed:\n%s", out)
		}
		return nil
	})
	return m[len(m)-1]
}

func startDev(t *testing.T) *devCluster {
	t.Helper()
	d := &devCluster{t: t, dir: filepath.Join(t.TempDir(), "dev")}
	ports, err := freeport.Find(6)
	if err != nil {
		t.Fatal(err)
	}
	d.cmd = command(t.Context(), peer.Tool(peer.Highwater, "dev", "--nodes", "3", "--dir", d.dir, "--port", strconv.Itoa(ports[0])).Args)
	d.cmd.Stdout, d.cmd.Stderr = d, d
	if d.stdin, err = d.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	d.await("Ctrl-C stops all nodes")
	return d
}

// stoppedCleanly returns an error unless every node has shut down cleanly.
func (d *devCluster) stoppedCleanly() error {
	for id := 1; id <= 3; id++ {
		if _, err := os.Stat(filepath.Join(d.dir, fmt.Sprintf("node-%d", id), "data", ".kafka_cleanshutdown")); err != nil {
			return fmt.Errorf("node %d has not stopped cleanly: %w\n%s", id, err, d.printed())
		}
	}
	return nil
}

// TestDevNodes kills a node of `highwater dev --nodes 3` with the command that dev prints, restarts
// it with Enter, and stops all nodes with Ctrl-C.
func TestDevNodes(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	pid, err := strconv.Atoi(d.await(`kill -9 (\d+)`))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	d.await(`Node 2 was killed\. Press Enter here to start it again\.\n`)
	if _, err := io.WriteString(d.stdin, "\n"); err != nil {
		t.Fatal(err)
	}
	d.await(`Node 2 is running again after \S+, as process \d+\.\n`)
	wait.For(t, "the metrics of node 2", func() error {
		resp, err := http.Get(d.await(`metrics +(\S+)`))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if !bytes.Contains(text, []byte(`{instance="node-2"} `)) {
			return fmt.Errorf("got %.200s", text)
		}
		return err
	})
	if err := d.cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := d.cmd.Wait(); err != nil {
		t.Errorf("after Ctrl-C: %v\n%s", err, d.printed())
	}
	d.await("All nodes have stopped")
	if err := d.stoppedCleanly(); err != nil {
		t.Fatal(err)
	}
}

// TestDevKilled kills `highwater dev --nodes 3` itself. Its nodes should detect this and stop
// cleanly.
func TestDevKilled(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	if err := d.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = d.cmd.Wait() // returns an error because the process was killed
	wait.For(t, "the nodes to stop", d.stoppedCleanly)
}
