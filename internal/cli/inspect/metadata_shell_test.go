package inspect

import (
	"bytes"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestMetadataShell compares the output of commands with that of Kafka's shell. The cases that fail
// are in test/compat/tools.
func TestMetadataShell(t *testing.T) {
	var cases []dumpCase
	fixture.JSON(t, "golden/tools/metadata-shell.json", &cases)
	data := fixture.Unpack(t, "single-4.4")
	snapshots, err := filepath.Glob(filepath.Join(data, "*", "*", "__cluster_metadata-0", "*.checkpoint"))
	if err != nil || len(snapshots) == 0 {
		t.Fatal(snapshots, err)
	}
	snapshot := snapshots[len(snapshots)-1]
	n := 0
	for _, c := range cases {
		if c.Exit != 0 || len(c.Stdout) == 0 {
			continue
		}
		n++
		for i := range c.Argv {
			c.Argv[i] = strings.ReplaceAll(c.Argv[i], "{SNAPSHOT}", snapshot)
		}
		status, out, errs := tooltest.Call(t, RunMetadataShell, c.Argv...)
		want := strings.TrimSuffix(strings.Join(c.Stdout, "\n"), "\n")
		if d := cmp.Diff(want, strings.TrimSuffix(out, "\n")); d != "" || status != 0 || errs != "" {
			t.Errorf("%s: status %d, standard error %q, standard output (- Kafka, + here):\n%s", c.Name, status, errs, d)
		}
	}
	if n < 20 {
		t.Errorf("only %d cases", n)
	}
	// The directory contains the same metadata, plus later changes.
	if _, out, _ := tooltest.Call(t, RunMetadataShell, "-s", filepath.Dir(snapshot), "cat", "/image/topics/byName/trimmed/id"); len(out) != 23 {
		t.Errorf("the directory's topic has the id %q", out)
	}
}

// TestMetadataShellOfCluster reads the metadata of a running node, both in a session and with
// single commands.
func TestMetadataShellOfCluster(t *testing.T) {
	v := clitest.Start(t)
	v.Create("first")
	var out, errs bytes.Buffer
	session := "cd /image/topics/byName\npwd\nls\n\nls f* nothing\ncat first/name ../../features\nhistory 2\ndance\ncd\nls\nfind /image/cl*\nexit\nls\n"
	e := &tool.Env{Args: []string{"--bootstrap-server", v.Addr}, Stdin: strings.NewReader(session), Stdout: &out, Stderr: &errs, Context: t.Context()}
	if status := RunMetadataShell(e); status != 0 {
		t.Fatalf("status %d: %s", status, errs.String())
	}
	want := `[ Kafka Metadata Shell ]
/image/topics/byName
first
ls: nothing: no such file or directory.
0
id
name
first
cat: ../../features: Is a directory
    4  cat first/name ../../features
    5  history 2
invalid choice: 'dance' (choose from 'cat', 'cd', 'exit', 'find', 'help', 'history', 'ls', 'man', 'pwd', 'tree')
image
local
/image/cl*
/image/cl*
/image/cl*/brokers
/image/cl*/brokers/1
/image/cl*/controllers
/image/cl*/controllers/1
`
	if d := cmp.Diff(want, out.String()); d != "" {
		t.Errorf("(- want, + got)\n%s", d)
	}
}

// A controller closes the connection of a client that asks for Metadata, and logs a warning.
func TestControllersGetNoMetadataRequests(t *testing.T) {
	v := clitest.Start(t)
	a, err := client.NewAdmin(t.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: v.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	source := newLiveSource(a)
	if _, err := source.load(); err != nil {
		t.Fatal(err)
	}
	defer source.controllers.Close()
	_, err = source.controllers.BootstrapNodes()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())
	if err == nil || !strings.Contains(err.Error(), "request key is unknown") {
		t.Errorf("the client did not refuse to send it: %v", err)
	}
}

func TestMetadataShellCompletes(t *testing.T) {
	file := metaFile("x")
	s := &shell{dir: "/", root: metaDir(map[string]*metaNode{"image": metaDir(map[string]*metaNode{"topics": metaDir(nil), "tokens": file}), "local": file})}
	f := func(line, want string) {
		t.Helper()
		if got := s.complete(line); got != want {
			t.Errorf("%q became %q, want %q", line, got, want)
		}
	}
	f("tr", "tree ")
	f("c", "c")
	f("ls i", "ls image/")
	f("ls /image/t", "ls /image/to")
	f("ls /image/tok", "ls /image/tokens")
	f("ls /nothing/t", "ls /nothing/t")
	f("ls x", "ls x")
}
