package peer

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// Member is a running program from test/compat/oldclients/clients. It writes the lines of its input
// to a topic, and reads them in a group. test/compat/oldclients/doc.go has the details.
type Member struct {
	Input io.WriteCloser

	t          testing.TB
	cmd        *exec.Cmd
	output     string // the file with the values that it has read
	complaints string // the file with its standard error
	exited     chan struct{}
}

func memberSource(name string) string {
	return filepath.Join(tree.Path("test/compat/oldclients/clients"), name)
}

var installedMembers = sync.OnceValues(func() (string, error) { return output(exec.Command(memberSource("install"))) })

// MemberCommand returns the program that uses a library. Its topic and group have the library's
// name.
func MemberCommand(library, brokers string) (*exec.Cmd, error) {
	dir, err := installedMembers()
	if err != nil {
		return nil, err
	}
	switch library {
	case "sarama":
		return exec.Command(dir+"/sarama", brokers, library), nil
	case "sarama-0.10":
		return exec.Command(dir+"/sarama", brokers, library, "0.10.2.0"), nil
	case "kafka-python-0.10":
		return exec.Command(dir+"/python/bin/python", memberSource("member.py"), brokers, library, "0.10"), nil
	case "kafka-python-0.11":
		return exec.Command(dir+"/python/bin/python", memberSource("member.py"), brokers, library, "0.11.0"), nil
	case "kafka-node":
		return exec.Command("node", dir+"/member.js", brokers, library), nil
	case "java-0.10":
		return JavaOf("0.10.2.2/client", memberSource("Member.java"), brokers, library)
	case "java":
		return Java(memberSource("Member.java"), brokers, library)
	case "kcat":
		return exec.Command(memberSource("kcat"), brokers, library), nil
	}
	return nil, fmt.Errorf("no program uses the library %s", library)
}

// StartMember starts a MemberCommand, which is killed at the end of the test.
func StartMember(t testing.TB, cmd *exec.Cmd) *Member {
	t.Helper()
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
	m := &Member{input, t, cmd, output.Name(), complaints.Name(), make(chan struct{})}
	go func() {
		defer close(m.exited)
		_ = cmd.Wait() // a failed test logs the status
	}()
	t.Cleanup(func() {
		m.Kill()
		if t.Failed() {
			t.Logf("%v: %v\n%s", cmd, cmd.ProcessState, m.Complaints())
		}
	})
	return m
}

// Running reports whether the program has not exited yet.
func (m *Member) Running() bool {
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// Values returns the values that the member has read so far.
func (m *Member) Values() []string {
	text, err := os.ReadFile(m.output)
	must.Succeed(m.t, err)
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

// Complaints returns the end of the program's standard error.
func (m *Member) Complaints() string {
	text, _ := os.ReadFile(m.complaints) // it only serves to explain a failure
	return tail(string(text), 3000)
}

// Signal sends a signal to the program and its children, unless it has exited.
func (m *Member) Signal(s syscall.Signal) {
	if m.Running() {
		_ = syscall.Kill(-m.cmd.Process.Pid, s) // it may just have exited
	}
}

// Kill ends the program with SIGKILL, and waits until it has exited.
func (m *Member) Kill() {
	m.Signal(syscall.SIGKILL)
	<-m.exited
}

// Leave ends the input, and waits until the program has left its group and exited.
func (m *Member) Leave() {
	m.t.Helper()
	must.Succeed(m.t, m.Input.Close())
	wait.Until(m.t, "the exit of a member", func() bool { return !m.Running() })
}
