//go:build integration

package backup

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// process is a program that runs beside a test.
type process struct {
	t    *testing.T
	log  string
	done chan struct{}
	cmd  *exec.Cmd
}

func launch(t *testing.T, c *exec.Cmd) *process {
	p := &process{t: t, log: file(t), done: make(chan struct{}), cmd: c}
	out, err := os.Create(p.log)
	must.Succeed(t, err)
	c.Stdout, c.Stderr = out, out
	must.Succeed(t, errors.Join(c.Start(), out.Close()))
	go func() {
		_ = c.Wait() // a signal usually ends it
		close(p.done)
	}()
	t.Cleanup(func() {
		out := p.end(os.Kill)
		if t.Failed() {
			t.Logf("the output of %s ends with:\n%s", c.Path, out[max(0, len(out)-6000):])
		}
	})
	return p
}

func (p *process) output() string {
	out, err := os.ReadFile(p.log)
	must.Succeed(p.t, err)
	return string(out)
}

// end returns the whole output.
func (p *process) end(signal os.Signal) string {
	_ = p.cmd.Process.Signal(signal) // it may have ended
	<-p.done
	return p.output()
}

// pointsOf returns the ids of a store's points, the oldest first. It waits for the first one.
func pointsOf(t *testing.T, store string) (ids []string) {
	t.Helper()
	var list struct{ Points []struct{ ID string } }
	wait.For(t, "a point", func() error {
		out, err := peer.Check(peer.Command("backup list --all --json"+store), 0)
		return errors.Join(err, json.Unmarshal([]byte(out), &list))
	})
	for _, p := range list.Points {
		ids = append(ids, p.ID)
	}
	return ids
}

// follow gives the command in the last line of an output to a shell.
func follow(t *testing.T, output string) {
	t.Helper()
	binary, err := peer.Binary()
	must.Succeed(t, err)
	lines := strings.Split(strings.TrimSpace(output), "\n")
	args, ok := strings.CutPrefix(lines[len(lines)-1], "  highwater ")
	if !ok {
		t.Fatalf("this ends with no command:\n%s", output)
	}
	_, err = peer.Check(exec.Command("sh", "-c", `"$0" `+args, binary), 0)
	must.Succeed(t, err)
}

// restoredFrom returns a new node that has a point of a store. Its restore must print the texts.
func restoredFrom(t *testing.T, store string, texts ...string) *site {
	t.Helper()
	s := startSite(t, 1, peer.Options{})
	s.Run("backup restore --yes"+store, 0, texts...)
	return s
}

// eachSoftware runs a test with Highwater and, without -short, with two releases of Kafka.
func eachSoftware(t *testing.T, test func(*testing.T, peer.Options)) {
	t.Parallel()
	t.Run("highwater", func(t *testing.T) { test(t, peer.Options{Software: peer.Highwater}) })
	for _, version := range []string{"3.9.2", "4.4.0"} {
		t.Run("kafka-"+version, func(t *testing.T) {
			onlyInCampaign(t)
			test(t, peer.Options{Software: peer.Kafka, Version: version})
		})
	}
}
