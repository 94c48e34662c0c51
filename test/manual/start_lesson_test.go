//go:build integration

package manual

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/transport/freeport"
)

const lesson = "docs/start/lesson.md"

// TestLesson follows the page. A reader is slower than the cluster, so a command that only reads is
// repeated until it prints what the page says.
func TestLesson(t *testing.T) {
	bash := NewShell(t)
	must.Succeed(t, os.Symlink(".", filepath.Join(bash.Dir, "bin")))
	ports, err := freeport.Find(6)
	must.Succeed(t, err)
	keyboard, node1 := startLessonCluster(t, bash.Dir, ports[0])

	logLine := regexp.MustCompile(`(?m)^\[\d{4}-.*\n`) // the page leaves out the tools' warnings
	sh := &Shell{Exec: func(command string) (string, int) {
		output, status := bash.Run(t, command)
		return logLine.ReplaceAllString(output, ""), status
	}}
	sh.Map("localhost:9094", fmt.Sprint("localhost:", ports[2]))
	sh.Map("kill -9 NODE_1", "kill -9 "+node1)

	page := sh.Open(t, lesson)
	page.Once("--create --topic demo")
	page.Once("--create --topic strict")
	page.Await("--describe --topic demo")

	page.Once("printf")
	page.Await("get-offsets")
	page.Await("dump-log")

	page.Once("kill")
	page.Await("--describe --topic demo")
	page.Once("echo d")
	page.Await("leader-epoch-checkpoint")

	page.Await("--describe --topic strict")
	page.Once("echo x", Status(1))
	page.Once("echo y")
	page.Await("dump-log")
	page.Await("get-offsets")

	fmt.Fprintln(keyboard) // starts node 1 again
	page.Await("get-offsets")
	page.Await("console-consumer")

	page.Await("metadata-quorum")
	page.Await("safe stop", Status(1))
	page.Done()
}

// startLessonCluster runs the page's first terminal. It returns its input, and the process id of
// node 1.
func startLessonCluster(t *testing.T, dir string, port int) (keyboard io.Writer, node1 string) {
	t.Helper()
	command := regexp.MustCompile(`bin/highwater dev .*`).FindString(Block(t, lesson, "highwater dev"))
	dev := exec.Command("sh", "-c", fmt.Sprint("exec ", command, " --port ", port))
	dev.Dir, dev.Stderr = dir, t.Output()
	keyboard, err := dev.StdinPipe()
	must.Succeed(t, err)
	screen, err := dev.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, dev.Start())
	t.Cleanup(func() {
		dev.Process.Signal(syscall.SIGINT)
		rest, _ := io.ReadAll(screen)
		if err := dev.Wait(); err != nil {
			t.Errorf("dev: %v\n%s", err, rest)
		}
	})
	for lines := bufio.NewScanner(screen); lines.Scan(); {
		if f := strings.Fields(lines.Text()); len(f) == 4 && f[0] == "1" {
			return keyboard, f[1]
		}
	}
	t.Fatal("dev printed no process id for node 1")
	return nil, ""
}
