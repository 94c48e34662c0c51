//go:build integration

package chaos

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestServicesOutliveTheirReader ends the reader of a service's output, as when tee or journald
// ends. The service must go on until a signal stops it. Each one logs while it stops, so its exit
// status shows that it has survived that write.
func TestServicesOutliveTheirReader(t *testing.T) {
	t.Parallel()
	options := peer.Options{Software: peer.Highwater, Properties: []string{"offsets.topic.num.partitions=1"}}
	source, target := peer.Started(t, options), peer.Started(t, options)
	type service struct {
		args     []string
		started  string // in its output
		lastLine string // of its log file
		stopped  int    // its exit status after SIGTERM
	}
	services := map[string]func(t *testing.T, log string) service{
		"node": func(t *testing.T, log string) service {
			n := peer.New(t, peer.Options{Software: peer.Highwater, Properties: []string{"highwater.server.log.file=" + log}})
			return service{args: []string{"server-start", n.Config()}, started: "Kafka Server started", lastLine: "shut down completed"}
		},
		"mirror": func(t *testing.T, _ string) service {
			file := filepath.Join(t.TempDir(), "mm2.properties")
			text := fmt.Sprintf("clusters=a,b\na.bootstrap.servers=%s\nb.bootstrap.servers=%s\na->b.enabled=true\n", source.Addr(), target.Addr())
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			return service{args: []string{"mirror-maker", file}, started: "started the mirror", stopped: 143}
		},
		"backup": func(t *testing.T, _ string) service {
			return service{args: []string{"backup", "run", "--bootstrap-server", source.Addr(), "--store", "file://" + t.TempDir()}, started: "started the backup"}
		},
	}
	for name, prepare := range services {
		f := func(how, hangUp string, signals ...syscall.Signal) {
			t.Run(name+"/"+how, func(t *testing.T) {
				log := filepath.Join(t.TempDir(), "server.log")
				s := prepare(t, log)
				p := startPiped(t, hangUp, s.args...)
				p.closeAfter(s.started)
				if p.ignores(syscall.SIGPIPE) {
					t.Error("the service ignores SIGPIPE, so its children would too")
				}
				want := s.stopped
				if how == "SIGHUP" {
					want = 129 // as a JVM; systemd restarts a unit after this status
				}
				if state := p.end(signals...); state.ExitCode() != want {
					t.Errorf("%v, want exit status %d", state, want)
				}
				if text, _ := os.ReadFile(log); !strings.Contains(string(text), s.lastLine) {
					t.Errorf("the log file lacks %q:\n%s", s.lastLine, text)
				}
			})
		}
		f("SIGTERM", "--default-signal=HUP", syscall.SIGTERM)
		f("SIGHUP", "--default-signal=HUP", syscall.SIGHUP, syscall.SIGHUP) // from the terminal, and from its shell
		f("nohup", "--ignore-signal=HUP", syscall.SIGHUP, syscall.SIGTERM)
	}

	t.Run("console-consumer", func(t *testing.T) {
		produce := func() {
			c := peer.Tool(peer.Highwater, "console-producer", "--bootstrap-server", target.Addr(), "--topic", "lines")
			c.Stdin = strings.NewReader("a record\n")
			if out, err := c.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
		}
		produce()
		p := startPiped(t, "--default-signal=HUP", "console-consumer", "--bootstrap-server", target.Addr(), "--topic", "lines", "--partition", "0", "--offset", "earliest")
		p.closeAfter("a record")
		produce()
		if state := p.end(); state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE {
			t.Errorf("%v, want the end by SIGPIPE", state)
		}
	})
}

// piped is a process whose standard output and standard error go into a pipe.
type piped struct {
	t      *testing.T
	cmd    *exec.Cmd
	output io.ReadCloser
}

// startPiped starts highwater with SIGPIPE ignored, as systemd does. hangUp is an option of env.
func startPiped(t *testing.T, hangUp string, args ...string) *piped {
	binary, err := peer.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	p := &piped{t: t, cmd: exec.CommandContext(ctx, "env", append([]string{"--ignore-signal=PIPE", hangUp, binary}, args...)...)}
	t.Cleanup(func() {
		cancel()
		_ = p.cmd.Wait() // end has usually called it
	})
	if p.output, err = p.cmd.StdoutPipe(); err == nil {
		p.cmd.Stderr = p.cmd.Stdout
		err = p.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// closeAfter reads the output up to a text, and closes the pipe.
func (p *piped) closeAfter(text string) {
	defer p.output.Close()
	var read strings.Builder
	for lines := bufio.NewScanner(p.output); lines.Scan(); {
		fmt.Fprintln(&read, lines.Text())
		if strings.Contains(lines.Text(), text) {
			return
		}
	}
	p.t.Fatalf("the output has ended without %q:\n%s", text, &read)
}

func (p *piped) ignores(s syscall.Signal) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		p.t.Fatal(err)
	}
	mask, err := strconv.ParseUint(string(regexp.MustCompile(`SigIgn:\s*(\w+)`).FindSubmatch(status)[1]), 16, 64)
	if err != nil {
		p.t.Fatal(err)
	}
	return mask&(1<<(s-1)) != 0
}

// end sends signals to the process, and waits for its end.
func (p *piped) end(signals ...syscall.Signal) *os.ProcessState {
	for _, s := range signals {
		_ = p.cmd.Process.Signal(s) // the state shows if it has ended before
	}
	_ = p.cmd.Wait() // the state has the result
	return p.cmd.ProcessState
}
