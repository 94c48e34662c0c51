//go:build system

package hosts

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

// names are all hosts that the tests may use.
var names = strings.Fields("b1.example.com b2.example.com b3.example.com c1.example.com c2.example.com c3.example.com b4.example.com")

func TestMain(m *testing.M) {
	_, err := peer.Binary() // while there still is a network
	if err == nil {
		err = rig.Isolate()
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// site is the operator's machine, which is the test's own namespace, and the hosts.
type site struct {
	t  *testing.T
	sh *manual.Shell
}

// ssh refuses a name that is no host of the test.
const ssh = `set -euo pipefail
ssh() {
  if [ "$1" = -n ]; then shift; ssh "$@" </dev/null; return; fi
  local pid
  pid=$(cat "$HOSTS/$1") || return
  shift
  nsenter -t "$pid" -n -m -p -u env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin bash -c "cd /home; $*"
}
`

// newSite starts empty hosts. Their names resolve everywhere.
func newSite(t *testing.T, hosts ...string) *site {
	s := &site{t, manual.NewShell(t)}
	pids := t.TempDir()
	s.sh.Env, s.sh.Prelude = []string{"HOSTS=" + pids, "no_proxy=*"}, ssh
	known := "127.0.0.1 localhost\n"
	for i, name := range names {
		known += fmt.Sprintf("192.0.2.%d %s\n", i+1, name)
	}
	must.Succeed(t, os.WriteFile(filepath.Join(s.sh.Dir, "etc-hosts"), []byte(known), 0o644))
	s.sh.Must(t, `touch highwater.deb; chmod 644 etc-hosts; mount --bind etc-hosts /etc/hosts
		ip link add lan type bridge; ip address add 192.0.2.254/24 dev lan; ip link set lan up`)
	t.Cleanup(func() { must.Succeed(t, exec.Command("sh", "-c", "umount /etc/hosts && ip link delete lan").Run()) })
	for i, name := range names {
		if strings.Contains(strings.Join(hosts, " "), name) {
			pid := s.boot(name, fmt.Sprintf("192.0.2.%d/24", i+1))
			must.Succeed(t, os.WriteFile(filepath.Join(pids, name), []byte(pid), 0o644))
		}
	}
	return s
}

func (s *site) boot(name, address string) (pid string) {
	t := s.t
	binary, err := peer.Binary()
	must.Succeed(t, err)
	c := exec.Command("unshare", "--net", "--mount", "--uts", "--pid", "--fork", tree.Path("test/manual/hosts/testdata/host"), name, address, tree.Path("."), binary, t.TempDir())
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	must.Succeed(t, err)
	out, err := c.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, c.Start())
	lines := bufio.NewScanner(out)
	t.Cleanup(func() {
		if t.Failed() && pid != "" {
			log, _ := exec.Command("nsenter", "-t", pid, "-m", "tail", "-n", "8", "/var/log/journal.txt").CombinedOutput() // it may be missing
			t.Logf("%s:\n%s", name, log)
		}
		in.Close()
		must.Succeed(t, c.Wait())
	})
	if !lines.Scan() {
		t.Fatalf("%s has not started", name)
	}
	pid = lines.Text()
	s.sh.Must(t, fmt.Sprintf("ip link add to%[1]s type veth peer name eth0 netns %[1]s; ip link set to%[1]s master lan up", pid))
	if _, err := fmt.Fprintln(in); err != nil || !lines.Scan() {
		t.Fatalf("%s has no network: %v", name, err)
	}
	return pid
}

// await repeats commands until they succeed, and their output matches a pattern.
func (s *site) await(commands, pattern string) {
	s.t.Helper()
	want := regexp.MustCompile("(?s)" + pattern)
	wait.For(s.t, commands, func() error {
		if out, status := s.sh.Run(s.t, commands); status != 0 || !want.MatchString(out) {
			return fmt.Errorf("want %s, got the status %d and:\n%s", pattern, status, out)
		}
		return nil
	})
}

// once is await without a repetition.
func (s *site) once(commands, pattern string) {
	s.t.Helper()
	if out := s.sh.Must(s.t, commands); !regexp.MustCompile("(?s)" + pattern).MatchString(out) {
		s.t.Fatalf("%s: want %s, got:\n%s", commands, pattern, out)
	}
}

func (s *site) read(name string) string {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.sh.Dir, name))
	must.Succeed(s.t, err)
	return strings.TrimSpace(string(text))
}
