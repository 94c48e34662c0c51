//go:build integration

package oldclients

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// libraries are the old clients. Each has a topic and a group of its name.
var libraries = []string{"sarama", "sarama-0.10", "kafka-python", "kafka-node", "java", "kcat"}

var installed = sync.OnceValues(func() (string, error) {
	install := exec.Command("clients/install")
	install.Stderr = os.Stderr
	dir, err := install.Output()
	return strings.TrimSpace(string(dir)), err
})

func (c *cluster) command(t *testing.T, library string) *exec.Cmd {
	dir, err := installed()
	must.Succeed(t, err)
	brokers := c.Servers()
	switch library {
	case "sarama":
		return exec.Command(dir+"/sarama", brokers, library)
	case "sarama-0.10":
		return exec.Command(dir+"/sarama", brokers, library, "0.10.2.0")
	case "kafka-python":
		return exec.Command(dir+"/python/bin/python", "clients/member.py", brokers, library)
	case "kafka-node":
		return exec.Command("node", dir+"/member.js", brokers, library)
	case "java":
		cmd, err := peer.JavaOf("0.10.2.2/client", "clients/Member.java", brokers, library)
		must.Succeed(t, err)
		return cmd
	default:
		return exec.Command("clients/kcat", strings.Join(c.logins, ","), library)
	}
}

// member is a running program from the directory clients.
type member struct {
	t      *testing.T
	input  io.WriteCloser
	output string // the file with the values that it has read
	exited chan struct{}
}

func startMember(t *testing.T, cmd *exec.Cmd) *member {
	dir := t.TempDir()
	create := func(name string) *os.File {
		f, err := os.Create(filepath.Join(dir, name))
		must.Succeed(t, err)
		t.Cleanup(func() { must.Succeed(t, f.Close()) })
		return f
	}
	output, complaints := create("output"), create("complaints")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = output, complaints, &syscall.SysProcAttr{Setpgid: true}
	input, err := cmd.StdinPipe()
	must.Succeed(t, err)
	must.Succeed(t, cmd.Start())
	m := &member{t, input, output.Name(), make(chan struct{})}
	go func() {
		defer close(m.exited)
		_ = cmd.Wait() // a failed test logs the status
	}()
	t.Cleanup(func() {
		if m.running() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may just have exited
		}
		<-m.exited
		text, _ := os.ReadFile(complaints.Name())
		if t.Failed() {
			t.Logf("%v: %v\n%s", cmd, cmd.ProcessState, text[max(len(text)-3000, 0):])
		}
	})
	return m
}

func (m *member) running() bool {
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// values returns the values that the member has read so far.
func (m *member) values() []string {
	text, err := os.ReadFile(m.output)
	must.Succeed(m.t, err)
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

func (m *member) leave() {
	must.Succeed(m.t, m.input.Close())
	wait.Until(m.t, "the exit of a member", func() bool { return !m.running() })
}
