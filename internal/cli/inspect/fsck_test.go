package inspect

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/fsck"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// fsckTool runs the tool in this process.
func fsckTool(args ...string) (status int, stdout, stderr string) {
	var out, errs bytes.Buffer
	e := &tool.Env{Name: "fsck", Args: args, Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Context: context.Background(), Stoppable: func() {}}
	status = RunFsck(e)
	// The progress lines depend on how long the check takes.
	return status, out.String(), regexp.MustCompile(`(?m)^\d+ of \d+ partitions, .*\n`).ReplaceAllString(errs.String(), "")
}

// TestFsckTool runs the tool on the real file system, in write-protected directories, and compares
// every file's contents, mode and times before and after.
func TestFsckTool(t *testing.T) {
	good, bad := fixture.Unpack(t, "jbod-4.4"), fixture.Unpack(t, "single-4.4-torn")
	type state struct {
		size int64
		mod  int64
		mode fs.FileMode
		data string
	}
	look := func() map[string]state {
		out := map[string]state{}
		for _, dir := range []string{good, bad} {
			err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
				if err != nil {
					return err
				}
				i, err := d.Info()
				s := state{i.Size(), i.ModTime().UnixNano(), i.Mode(), ""}
				if err == nil && !d.IsDir() {
					var b []byte
					b, err = os.ReadFile(p)
					s.data = string(b)
				}
				out[p] = s
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		return out
	}
	protect := func(mode, dirMode fs.FileMode) {
		for p, s := range look() {
			m := mode
			if s.mode.IsDir() {
				m = dirMode
			}
			if err := os.Chmod(p, m); err != nil {
				t.Fatal(err)
			}
		}
	}
	lost := filepath.Join(t.TempDir(), "server.properties") // Kafka never had the metadata log in b
	if err := os.WriteFile(lost, []byte("node.id=1\nprocess.roles=broker,controller\nlog.dirs="+good+"/1/b\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if status, out, _ := fsckTool("--config", lost); status != 1 || !strings.Contains(out, "/1/b/__cluster_metadata-0: error: it is missing, but there are partitions") {
		t.Errorf("without the metadata log: status %d\n%s", status, out)
	}
	protect(0o444, 0o555)
	defer protect(0o644, 0o755) // so that they can be removed
	before := look()

	properties := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(properties, []byte("node.id=1\nprocess.roles=broker,controller\nlog.dirs="+good+"/1/a,"+good+"/1/b\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	status, out, errs := fsckTool("--config", properties)
	if status != 0 || !strings.Contains(out, "0 errors, 0 warnings") || errs != "" {
		t.Errorf("status %d\n%s%s", status, out, errs)
	}
	unmounted := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(unmounted, []byte("node.id=1\nprocess.roles=broker,controller\nlog.dirs="+good+"/1/a,"+good+"/1/nowhere\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if status, out, errs := fsckTool("--config", unmounted); status != 1 || !strings.Contains(out, "/1/a: stopped cleanly") || !strings.Contains(errs, "/1/nowhere: no such file or directory: is it mounted?") {
		t.Errorf("with a directory missing: status %d\n%s%s", status, out, errs)
	}
	status, out, errs = fsckTool("--json", bad+"/1/data")
	var raw map[string]any
	if err := json.Unmarshal([]byte(out), &raw); err != nil || status != 1 || raw["errors"] != 5.0 || errs != "" {
		t.Errorf("status %d, %v, %v errors\n%s", status, err, raw["errors"], errs)
	}
	status, out, _ = fsckTool("--quiet", bad+"/1/data/stream-0", bad+"/1/data/wide-0")
	if status != 1 || !strings.Contains(out, "truncates the log to offset 7749") || strings.Contains(out, "txn-0") || strings.Contains(out, "note:") {
		t.Errorf("status %d\n%s", status, out)
	}
	status, out, _ = fsckTool("--shallow", "--verbose", "--threads", "1", good+"/1/a")
	if status != 0 || !strings.Contains(out, "offsets 0 to") {
		t.Errorf("status %d\n%s", status, out)
	}
	for _, args := range [][]string{{}, {"--no-such"}, {good + "/nowhere"}, {properties}, {"--threads", "0", good}, {"--config", good + "/nowhere"}} {
		if status, out, errs := fsckTool(args...); status != 2 || errs == "" || out != "" {
			t.Errorf("%v: status %d\n%s%s", args, status, out, errs)
		}
	}
	if status, _, errs := fsckTool("--help"); status != 0 || !strings.Contains(errs, "--shallow") {
		t.Errorf("help: status %d\n%s", status, errs)
	}
	after := look()
	if len(after) != len(before) {
		t.Errorf("%d files before, %d after", len(before), len(after))
	}
	for p, s := range before {
		if after[p] != s {
			t.Errorf("%s was changed", p)
		}
	}
}

// TestFsckOnlyController checks how the tool finds out that a node is the only controller: from the
// static voters, or from the checkpoint of a dynamic quorum.
func TestFsckOnlyController(t *testing.T) {
	f := func(properties string, voters int, want bool) {
		t.Helper()
		dir, fsys := t.TempDir(), osfs.New("")
		if err := fsys.MkdirAll(dir + "/__cluster_metadata-0"); err != nil {
			t.Fatal(err)
		}
		var set raft.VoterSet
		for id := range voters {
			set = set.With(raft.Voter{Key: raft.ReplicaKey{ID: kafka.BrokerID(id + 1), Directory: kafka.UUID{1, byte(id)}}, MaxKRaft: 1})
		}
		if voters > 0 {
			if err := raftloop.FormatBootstrap(fsys, dir+"/__cluster_metadata-0", time.UnixMilli(1), set, 1); err != nil {
				t.Fatal(err)
			}
		}
		file := filepath.Join(t.TempDir(), "server.properties")
		if err := os.WriteFile(file, []byte("node.id=1\nlog.dirs="+dir+"\n"+properties), 0o644); err != nil {
			t.Fatal(err)
		}
		c := &fsck.Check{FS: fsys, NodeID: kafka.NoBroker}
		if _, err := fsckConfigure(c, file, nil); err != nil || c.OnlyController != want {
			t.Errorf("%q, %d first voters: %v, %v", properties, voters, c.OnlyController, err)
		}
	}
	f("process.roles=broker,controller\ncontroller.quorum.voters=1@a:1", 0, true)
	f("process.roles=broker,controller\ncontroller.quorum.voters=1@a:1,2@b:1", 0, false)
	f("process.roles=broker\ncontroller.quorum.voters=2@a:1", 0, false)
	f("process.roles=broker,controller\ncontroller.quorum.bootstrap.servers=a:1", 1, true)
	f("process.roles=broker,controller\ncontroller.quorum.bootstrap.servers=a:1", 3, false)
	f("process.roles=broker,controller\ncontroller.quorum.bootstrap.servers=a:1", 0, false)
}

// TestFsckLocked runs the tool while another process holds a directory's lock, as a running broker
// does.
func TestFsckLocked(t *testing.T) {
	dir := fixture.Unpack(t, "jbod-4.4") + "/1/a"
	c := exec.Command(os.Args[0], "-test.run=^TestFsckLockHolder$", "-test.v")
	c.Env = append(os.Environ(), "FSCK_LOCK="+dir+"/.lock")
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	locked := false
	for s := bufio.NewScanner(out); !locked && s.Scan(); {
		locked = strings.Contains(s.Text(), "LOCKED")
	}
	if !locked {
		t.Fatal("the other process has no lock")
	}
	status, stdout, stderr := fsckTool(dir)
	if status != 2 || stdout != "" || !strings.Contains(stderr, fmt.Sprintf("process %d has %s open", c.Process.Pid, dir)) || !strings.Contains(stderr, "--force") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
	if status, _, _ := fsckTool(dir + "/__cluster_metadata-0"); status != 2 {
		t.Errorf("a partition's directory in a locked one: status %d", status)
	}
	status, stdout, _ = fsckTool("--force", dir)
	if status != 0 || !strings.Contains(stdout, "files that changed during the check") || !strings.Contains(stdout, "in use") {
		t.Errorf("status %d\n%s", status, stdout)
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	if err := c.Wait(); err != nil {
		t.Fatal(err)
	}
	if status, _, stderr := fsckTool(dir); status != 0 {
		t.Errorf("after the lock is given back: status %d\n%s", status, stderr)
	}
}

// TestFsckLockHolder is that other process. It holds a lock until its standard input ends, or does
// nothing if no lock was requested.
func TestFsckLockHolder(t *testing.T) {
	name := os.Getenv("FSCK_LOCK")
	if name == "" {
		return
	}
	l, err := osfs.New("").Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println("LOCKED")
	bufio.NewScanner(os.Stdin).Scan()
	if err := l.Unlock(); err != nil {
		t.Fatal(err)
	}
}
