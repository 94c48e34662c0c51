//go:build system

package chaos

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// nobody is the ID of an unprivileged user. File modes don't restrict root.
const nobody = "65534"

// readOnly mounts a directory over itself as read-only.
func readOnly(t *testing.T, dir string) {
	t.Helper()
	sh(t, "mount", "--bind", dir, dir)
	t.Cleanup(func() { sh(t, "umount", dir) })
	sh(t, "mount", "-o", "remount,bind,ro", dir)
}

// unreadable removes all permissions from a directory. The node must then run as the user nobody.
func unreadable(t *testing.T, dir string) {
	t.Helper()
	if err := os.Chmod(dir, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Error(err)
		}
	})
}

// TestAccess starts a node with a log directory that can't be written or read. If the directory
// contains the metadata log, or is the only one, the node should print a single error that names
// the directory and the solution. Otherwise the other directories should be served, and this one
// should remain unchanged.
func TestAccess(t *testing.T) {
	if peer.Software(*brokerFlag) == peer.Kafka {
		t.Log("it is Highwater's errors that are looked at")
		return
	}
	home := t.TempDir()
	// The user nobody must be able to reach home.
	for d := home; d != filepath.Clean(os.TempDir()) && d != "/"; d = filepath.Dir(d) {
		if err := os.Chmod(d, 0o777); err != nil {
			t.Fatal(err)
		}
	}
	binary, err := peer.Binary()
	if err != nil {
		t.Fatal(err)
	}
	own := filepath.Join(home, "highwater") // a copy of the binary that the user nobody can access
	sh(t, "cp", binary, own)
	nobodys := func(file string) []string {
		return []string{"setpriv", "--reuid=" + nobody, "--regid=" + nobody, "--clear-groups", own, "server-start", file}
	}

	one, two := filepath.Join(home, "one"), filepath.Join(home, "two")
	n := peer.New(t, peer.Options{Home: filepath.Join(home, "node"), Software: peer.Highwater, Properties: []string{"log.dirs=" + one + "," + two}})
	if _, err := n.Start(); err != nil {
		t.Fatal(err)
	}
	copies := map[bool]string{false: filepath.Join(home, "stopped"), true: filepath.Join(home, "killed")}
	total := fill(t, n, one, copies)[false]
	sh(t, "chown", "-R", nobody, copies[false])
	properties, err := os.ReadFile(n.Config())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name  string
		deny  func(t *testing.T, dir string)
		dir   string // the inaccessible directory
		only  bool   // it is the only directory in log.dirs
		serve bool
		says  string
	}{
		{"the second is read-only", readOnly, two, false, true, `read-only file system`},
		{"the second is unreadable", unreadable, two, false, true, `permission denied`},
		{"the metadata log's is read-only", readOnly, one, false, false, `read-only file system`},
		{"the metadata log's is unreadable", unreadable, one, false, false, `permission denied`},
		{"the only one is read-only", readOnly, one, true, false, `read-only file system`},
		{"the only one is unreadable", unreadable, one, true, false, `permission denied`},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, dir := range []string{one, two} {
				if err := os.RemoveAll(dir); err != nil {
					t.Fatal(err)
				}
				sh(t, "cp", "-a", filepath.Join(copies[false], filepath.Base(dir)), home)
			}
			before := fingerprint(t, c.dir)
			c.deny(t, c.dir)
			named := regexp.QuoteMeta(c.dir) + `[\s\S]*` + c.says
			if !c.serve {
				text := string(properties)
				if c.only {
					text += "log.dirs=" + one + "\n"
				}
				file := filepath.Join(home, "attempt.properties")
				write(t, file, text)
				out, status := run(t, nobodys(file))
				check(t, peer.Highwater, out, status, refused{says: named, ours: `(?i)owner|permission|remount|disk`})
			} else {
				stop := background(t, nobodys(n.Config()), n.Addr())
				var mayLack []int32
				for p := range int32(len(total)) {
					if _, err := os.Stat(fmt.Sprintf("%s/t-%d", one, p)); err != nil {
						mayLack = append(mayLack, p)
					}
				}
				for p, got := range count(t, n.Addr(), mayLack...) {
					_, err := os.Stat(fmt.Sprintf("%s/t-%d", one, p))
					switch {
					case err != nil && got >= 0:
						t.Errorf("t-%d, which is not in the first directory, has %d records", p, got)
					case err == nil && got != total[p]:
						t.Errorf("t-%d has %d records of %d", p, got, total[p])
					}
				}
				errs := slices.DeleteFunc(strings.Split(stop(), "\n"), func(l string) bool { return !strings.Contains(l, "] ERROR ") })
				if len(errs) != 1 || !regexp.MustCompile(named).MatchString(errs[0]) {
					t.Errorf("the errors are not one that matches %q:\n%s", named, strings.Join(errs, "\n"))
				}
			}
			// Root can read the directory even if the node could not.
			if after := fingerprint(t, c.dir); after != before {
				t.Errorf("files changed:\n%s", diff(before, after))
			}
		})
	}
}

// background runs a node and returns once it is serving. stop stops the node and returns its
// output.
func background(t *testing.T, argv []string, addr string) (stop func() string) {
	t.Helper()
	var out bytes.Buffer
	c := command(t.Context(), argv)
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	wait.Until(t, "the node to serve", func() bool {
		select {
		case err := <-ended:
			t.Fatalf("the node ended: %v\n%s", err, out.String())
		default:
		}
		return peer.Answers(addr)
	})
	return func() string {
		if err := c.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
		return out.String()
	}
}
