//go:build integration

package takeover

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// directory is an unpacked copy of one of Kafka's data directories. root contains a home for each
// node.
type directory struct {
	root  string
	homes map[int]*home
}

// home is the part of a directory belonging to one node.
type home struct {
	path       string
	id         int
	properties string // from the archive, with paths and ports replaced
	broker     int    // the listeners' ports; 0 if the node doesn't have that role
	controller int
	node       peer.Node // the most recently started node
}

var portOf = regexp.MustCompile(`127\.0\.0\.1:(\d+)`)

// freshPort returns an unused port.
func freshPort(t *testing.T) int {
	t.Helper()
	ports, err := freeport.Find(1)
	if err != nil {
		t.Fatal(err)
	}
	return ports[0]
}

// unpack extracts testdata/data/NAME.tar.gz, leaving the ports unchanged if keepPorts is set, which
// is necessary for dynamic voters because the metadata log contains their ports.
func unpack(t *testing.T, name string, keepPorts bool) *directory {
	t.Helper()
	d := &directory{root: t.TempDir(), homes: map[int]*home{}}
	extract(t, fixture.Path("data/"+name+".tar.gz"), d.root)
	moved := map[string]string{}
	files, err := filepath.Glob(filepath.Join(d.root, "*", "server.properties"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s: no server.properties (%v)", name, err)
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(b), "{DIR}", d.root)
		if !keepPorts {
			text = portOf.ReplaceAllStringFunc(text, func(old string) string {
				if moved[old] == "" {
					moved[old] = fmt.Sprintf("127.0.0.1:%d", freshPort(t))
				}
				return moved[old]
			})
		}
		h := newHome(t, filepath.Dir(f), text)
		d.homes[h.id] = h
	}
	return d
}

// newHome returns the home of the node with the given properties.
func newHome(t *testing.T, path, properties string) *home {
	t.Helper()
	h := &home{path: path, properties: properties}
	id := property(properties, "node.id")
	if id == "" {
		id = property(properties, "broker.id")
	}
	var err error
	if h.id, err = strconv.Atoi(id); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	for l := range strings.SplitSeq(property(properties, "listeners"), ",") {
		_, port, _ := strings.Cut(l, "127.0.0.1:")
		switch n, err := strconv.Atoi(port); {
		case err != nil:
			t.Fatalf("%s: listener %q", path, l)
		case strings.HasPrefix(l, "PLAINTEXT:"):
			h.broker = n
		case strings.HasPrefix(l, "CONTROLLER:"):
			h.controller = n
		}
	}
	return h
}

// format creates an empty directory for one node with Kafka's storage tool.
func format(t *testing.T, more ...string) *directory {
	t.Helper()
	d := &directory{root: t.TempDir(), homes: map[int]*home{}}
	n, err := peer.Create(peer.Options{Software: peer.Kafka, Home: filepath.Join(d.root, "1"), Properties: more})
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(n.Config())
	if err != nil {
		t.Fatal(err)
	}
	moved := strings.NewReplacer(n.Addr(), fmt.Sprintf("127.0.0.1:%d", freshPort(t)), n.Controller(), fmt.Sprintf("127.0.0.1:%d", freshPort(t)))
	h := newHome(t, n.Home(), moved.Replace(string(b)))
	d.homes[h.id] = h
	return d
}

// extract unpacks a tar.gz file, including the file modes.
func extract(t *testing.T, archive, to string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatalf("%s: %v", archive, err)
		}
		if !filepath.IsLocal(h.Name) {
			t.Fatalf("%s: path %q", archive, h.Name)
		}
		path := filepath.Join(to, h.Name)
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else if err = os.MkdirAll(filepath.Dir(path), 0o755); err == nil {
			var w *os.File
			if w, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fs.FileMode(h.Mode).Perm()); err == nil {
				_, err = io.Copy(w, r)
				err = errors.Join(err, w.Close())
			}
		}
		if err != nil {
			t.Fatalf("unpack %s: %v", h.Name, err)
		}
	}
}

// property returns the value of a key in a properties file, or "" if it is not set.
func property(text, key string) string {
	for l := range strings.SplitSeq(text, "\n") {
		if v, ok := strings.CutPrefix(l, key+"="); ok {
			return v
		}
	}
	return ""
}

// start runs the node in a home with additional properties. version is the release of Kafka and is
// ignored for Highwater.
func (h *home) start(t *testing.T, s peer.Software, version string, more ...string) peer.Node {
	t.Helper()
	h.open(t, s, version, more...)
	n := h.node
	t.Cleanup(func() {
		if t.Failed() && h.node == n {
			t.Logf("%s printed at last:\n%s", n.Software(), tail(n.Output(), 3000))
		}
	})
	took, err := h.node.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s %s node %d serves after %v", s, version, h.id, took.Round(1e6))
	return h.node
}

// open prepares the node like start, but doesn't run it.
func (h *home) open(t *testing.T, s peer.Software, version string, more ...string) {
	t.Helper()
	text := h.properties + "\n" + strings.Join(more, "\n") + "\n"
	if err := os.WriteFile(filepath.Join(h.path, "server.properties"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	h.node = peer.Open(t, peer.Existing{Software: s, Version: version, ID: h.id, Home: h.path, Broker: h.broker, Controller: h.controller})
}

// start runs all nodes in a directory, controllers first, returning the node that clients connect
// to.
func (d *directory) start(t *testing.T, s peer.Software, version string, more ...string) peer.Node {
	t.Helper()
	var broker peer.Node
	for _, h := range d.ordered() {
		n := h.start(t, s, version, more...)
		if h.broker > 0 {
			broker = n
		}
	}
	return broker
}

// ordered returns the homes, with controllers before brokers.
func (d *directory) ordered() []*home {
	return slices.SortedFunc(maps.Values(d.homes), func(a, b *home) int { return cmp.Or(cmp.Compare(a.broker, b.broker), cmp.Compare(a.id, b.id)) })
}

// stop stops all nodes with SIGTERM, brokers first.
func (d *directory) stop(t *testing.T) {
	t.Helper()
	for _, h := range slices.Backward(d.ordered()) {
		h.stop(t)
	}
}

// kill kills all nodes with SIGKILL.
func (d *directory) kill(t *testing.T) {
	t.Helper()
	for _, h := range d.homes {
		if err := h.node.Kill(); err != nil {
			t.Fatal(err)
		}
	}
}

// stop stops the node with SIGTERM. Highwater gets the signal twice because a second SIGTERM must
// not interrupt the clean shutdown.
func (h *home) stop(t *testing.T) {
	t.Helper()
	if h.node.Software() == peer.Highwater {
		if err := syscall.Kill(h.node.PID(), syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
	if err := h.node.Stop(); err != nil {
		t.Fatal(err)
	}
}

// logDirs returns the node's log directories.
func (h *home) logDirs() []string {
	return strings.Split(property(h.properties, "log.dirs"), ",")
}

// logDirs returns the log directories of all nodes.
func (d *directory) logDirs() []string {
	var out []string
	for _, h := range d.ordered() {
		out = append(out, h.logDirs()...)
	}
	return out
}

// files returns the contents of every file below the log directories. The key is the path relative
// to the directory's root.
func (d *directory) files(t *testing.T) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	for _, l := range d.logDirs() {
		err := filepath.WalkDir(l, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			name, err := filepath.Rel(d.root, path)
			out[name] = b
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// replaceRoot replaces the path of the directory with {DIR}, as in the archive.
func (d *directory) replaceRoot(b []byte) []byte {
	return bytes.ReplaceAll(b, []byte(d.root), []byte("{DIR}"))
}
