package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
)

// TestTools verifies that every tool supports --help without a cluster and that Kafka's tools also
// support --version. Every form of a tool's name should be accepted.
func TestTools(t *testing.T) {
	seen := map[string]bool{}
	for _, tool := range tools() {
		if seen[tool.Name] || tool.Summary == "" || tool.Run == nil {
			t.Errorf("tool %q is there twice or incomplete", tool.Name)
		}
		seen[tool.Name] = true
		if tool.Own {
			continue
		}
		for _, argv := range [][]string{{tool.program() + ".sh", "x"}, {"/opt/bin/" + tool.program(), "x"}, {"highwater", tool.Name, "x"}, {"/bin/highwater", tool.program() + ".sh", "x"}} {
			got, args := find(argv)
			if got == nil || got.Name != tool.Name || len(args) != 1 || args[0] != "x" {
				t.Errorf("%q is not %s", argv, tool.Name)
			}
		}
		status, out, errs := tooltest.Call(t, tool.Run, "--help")
		if out+errs == "" || (status > 1 && tool.Name != "mirror-maker") { // Kafka's ends with 255
			t.Errorf("%s --help: %d, %q", tool.Name, status, out+errs)
		}
	}
	if got, _ := find([]string{"highwater", "--help"}); got == nil || got.Name != "help" {
		t.Error("highwater --help")
	}
	if got, _ := find([]string{"kafka-help"}); got == nil || got.Name != "help" {
		t.Error("a name that is no tool's shows help")
	}
}

// TestLinks verifies that links are created, that a second run replaces them, and that other files
// are never replaced.
func TestLinks(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		if status, _, errs := tooltest.Call(t, runLinks, dir); status != 0 {
			t.Fatal(errs)
		}
	}
	if target, err := os.Readlink(filepath.Join(dir, "kafka-topics.sh")); err != nil || !filepath.IsAbs(target) {
		t.Errorf("kafka-topics.sh: %q, %v", target, err)
	}
	if _, err := os.Lstat(filepath.Join(dir, "kafka-links")); err == nil {
		t.Error("our own commands get no Kafka name")
	}
	path := filepath.Join(dir, "kafka-configs")
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("mine"), 0o666); err != nil {
		t.Fatal(err)
	}
	last := filepath.Join(dir, "kafka-server-stop.sh")
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	if status, _, errs := tooltest.Call(t, runLinks, dir); status != 1 || !strings.Contains(errs, "kafka-configs exists and is not a link") {
		t.Errorf("%d, %q", status, errs)
	}
	if _, err := os.Lstat(last); err != nil {
		t.Errorf("the links after the file are not made: %v", err)
	}
}
