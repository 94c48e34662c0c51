package dev

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
)

// TestDevRefuses verifies that dev explains what is wrong and how to fix it, before it creates
// anything.
func TestDevRefuses(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	taken := l.Addr().(*net.TCPAddr).Port
	f := func(want string, args ...string) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "dev")
		status, out, errs := tooltest.Call(t, RunDev, append(args, "--dir", dir)...)
		if status != 1 || out != "" || !strings.Contains(errs, want) || strings.Count(errs, "\n") != 1 {
			t.Errorf("%q: status %d, printed %q and %q, want one line with %q", args, status, out, errs, want)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%q left a directory", args)
		}
	}
	f(`"extra" is not an option`, "extra")
	f("--nodes must be 1, 3 or 5", "--nodes", "2")
	f("--nodes must be 1, 3 or 5", "--nodes", "many")
	f("--port must be a number from 1 to 65534", "--port", "65535")
	f("--port must be a number from 1 to 65530", "--port", "65531", "--nodes", "3")
	f("stop the program that uses it, or choose other ports with --port", "--port", strconv.Itoa(taken))
	f("choose other ports with --port", "--port", strconv.Itoa(taken-1)) // the controller's port is in use
}

func TestDevDataGone(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a dev")
	file := filepath.Join(dir, "server.properties")
	if err := prepareDev(dir, file, devPort); err != nil {
		t.Fatal(err)
	}
	if err := prepareDev(dir, file, devPort); err != nil {
		t.Errorf("the second run: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(dir, "data")); err != nil {
		t.Fatal(err)
	}
	err := prepareDev(dir, file, devPort)
	if err == nil || !strings.Contains(err.Error(), "rm -r '"+dir+"'") {
		t.Errorf("without its data: %v", err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := prepareDev(dir, file, devPort); err != nil {
		t.Errorf("after the advice was taken: %v", err)
	}
}

// TestLocalCluster verifies that a later run finds the nodes again even if the ports have changed.
// A node whose directory was removed should rejoin the same cluster.
func TestLocalCluster(t *testing.T) {
	dir := t.TempDir()
	read := func(id int, name string) string {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(dir, "node-"+strconv.Itoa(id), name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	cluster := func(meta string) string {
		_, id, _ := strings.Cut(meta, "cluster.id=")
		id, _, _ = strings.Cut(id, "\n")
		return id
	}
	if _, err := localCluster(dir, []int{1, 2, 3, 4, 5, 6}); err != nil {
		t.Fatal(err)
	}
	id := cluster(read(1, "data/meta.properties"))
	own := "\n# mine\nlog.segment.bytes=1048576\n"
	if err := os.WriteFile(filepath.Join(dir, "node-2", "server.properties"), []byte(read(2, "server.properties")+own), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(dir, "node-1")); err != nil {
		t.Fatal(err)
	}
	if _, err := localCluster(dir, []int{11, 12, 13, 14, 15, 16}); err != nil {
		t.Fatal(err)
	}
	for n := 1; n <= 3; n++ {
		if got := cluster(read(n, "data/meta.properties")); id == "" || got != id {
			t.Errorf("node %d is of cluster %q, want %q", n, got, id)
		}
	}
	p := read(2, "server.properties")
	for _, want := range []string{"\nlisteners=PLAINTEXT://127.0.0.1:12,CONTROLLER://127.0.0.1:15\n", "\ncontroller.quorum.voters=1@127.0.0.1:14,2@127.0.0.1:15,3@127.0.0.1:16\n", own} {
		if !strings.Contains(p, want) {
			t.Errorf("server.properties lacks %q:\n%s", want, p)
		}
	}
	if _, err := localCluster(dir, []int{1, 2}); err == nil || !strings.Contains(err.Error(), "more than 1 nodes") {
		t.Errorf("one node of a cluster of three: %v", err)
	}
}

func TestShellWord(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := shellWord(in); got != want {
			t.Errorf("%q becomes %s, want %s", in, got, want)
		}
	}
	f("bin/highwater", "bin/highwater")
	f("/home/jörg/a,b", "/home/jörg/a,b")
	f("my data", "'my data'")
	f("it's", `'it'\''s'`)
	f("$HOME", "'$HOME'")
	f("", "''")
}

// TestUmlautDirs verifies that non-ASCII characters in a UTF-8 file name the expected directory. A
// directory created by Kafka from the same file should still be found.
func TestUmlautDirs(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "jörg")
	file := filepath.Join(dir, "server.properties")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := l.Addr().(*net.TCPAddr).Port
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := prepareDev(dir, file, port); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(dir, "data")
	check := func(want string, warnings int) {
		t.Helper()
		c, err := serve.ReadConfig(file, nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(c.LogDirs) != 1 || c.LogDirs[0] != want || len(c.Warnings) != warnings {
			t.Errorf("log.dirs are %q, with the warnings %q", c.LogDirs, c.Warnings)
		}
		if status, out, errs := tooltest.Call(t, serve.RunStorage, "info", "-c", file); status != 0 || !strings.Contains(out, want) {
			t.Errorf("storage info doesn't find %s: %s%s", want, out, errs)
		}
	}
	check(data, 0)
	if _, err := os.Stat(data + "/meta.properties"); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if i := bytes.IndexFunc(text, func(r rune) bool { return r > '~' }); i >= 0 {
		t.Errorf("Kafka reads this file differently:\n%s", text)
	}
	// Users write the same directory name in UTF-8.
	text = regexp.MustCompile("(?m)^log.dirs=.*").ReplaceAllLiteral(text, []byte("log.dirs="+data))
	if err := os.WriteFile(file, text, 0o666); err != nil {
		t.Fatal(err)
	}
	check(data, 0)
	// Kafka reads a different name from this file and formats the directory of that name.
	kafkas := strings.Replace(data, "ö", "Ã¶", 1)
	if err := errors.Join(os.MkdirAll(filepath.Dir(kafkas), 0o777), os.Rename(data, kafkas)); err != nil {
		t.Fatal(err)
	}
	check(kafkas, 1)
}
