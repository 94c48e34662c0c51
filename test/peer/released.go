package peer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// LastRelease is the commit of the newest release. Its clusters must upgrade node by node.
const LastRelease = "ce789e0d"

// releaseBuild keeps parallel tests from compiling the same release side by side.
var releaseBuild sync.Mutex

// Released returns the path of a binary of Highwater that is built from an earlier commit of this
// repository. It keeps the binary in Home.
func Released(commit string) (string, error) {
	releaseBuild.Lock()
	defer releaseBuild.Unlock()
	home, err := Home()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(home, "highwater-"+commit)
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}
	if err := os.MkdirAll(home, 0o755); err != nil {
		return "", err
	}
	tree, err := os.MkdirTemp(home, "source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tree)
	archive := filepath.Join(tree, "source.tar")
	for _, args := range [][]string{
		{"git", "-C", filepath.Join(here(), "..", ".."), "archive", "-o", archive, commit, "go.mod", "go.sum", "cmd", "docs", "internal"},
		{"tar", "-xf", archive},
		{"go", "build", "-trimpath", "-buildvcs=false", "-o", "highwater", "./cmd/highwater"},
	} {
		c := exec.Command(args[0], args[1:]...)
		c.Dir, c.Env = tree, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := c.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build release %s (a shallow clone needs git fetch --unshallow): %s: %w\n%s", commit, args[0], err, out)
		}
	}
	return bin, os.Rename(filepath.Join(tree, "highwater"), bin)
}

// Reinstall replaces a stopped node with one that runs a binary of Highwater in the same directory.
// Unlike an Installation, it leaves the other nodes' next start alone.
func (c *Cluster) Reinstall(n Node, binary string) Node {
	c.t.Helper()
	e := homeOf(n)
	e.Software, e.Command = Highwater, []string{binary, "server-start", n.Config()}
	return c.Open(e)
}

// Installation is a binary at a fixed path, which a test replaces as a package manager would.
// Running nodes keep the one that they started with.
type Installation struct {
	Path         string // for Options.Binary
	Older, Newer string // the last release, and the binary of this tree

	t testing.TB
}

// InstallLastRelease returns an Installation that has the last release.
func InstallLastRelease(t testing.TB) *Installation {
	t.Helper()
	older, err := Released(LastRelease)
	newer, err2 := Binary()
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	i := &Installation{Path: filepath.Join(t.TempDir(), "highwater"), Older: older, Newer: newer, t: t}
	i.Install(older)
	return i
}

// Install chooses the binary of the nodes that start from now on.
func (i *Installation) Install(binary string) {
	i.t.Helper()
	if err := errors.Join(os.RemoveAll(i.Path), os.Symlink(binary, i.Path)); err != nil {
		i.t.Fatal(err)
	}
}
