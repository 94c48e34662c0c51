//go:build integration

package chaos

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

var refusals = []refused{
	{name: "a number that is none", config: []string{"log.segment.bytes=many"}, says: `log\.segment\.bytes`, ours: `many`},
	{name: "a number out of range", config: []string{"num.io.threads=0"}, says: `num\.io\.threads`, ours: `0`},
	{name: "a word that is none of those allowed", config: []string{"compression.type=brotli"}, says: `compression\.type`, ours: `brotli`},
	{name: "a role that is none", config: []string{"process.roles=broker,king"}, says: `process\.roles`, ours: `king`},
	{name: "no roles", config: []string{"!process.roles"}, says: `process\.roles`, ours: "highwater config check \\S+/attempt\\.properties` explains"},
	{name: "no node id", config: []string{"!node.id"}, says: `node\.id`},
	{name: "a node id that is not that of the directory", config: []string{"node.id=7", "controller.quorum.voters=7@127.0.0.1:{CPORT}"}, says: `(?i)node.?id`, ours: `meta\.properties`},
	{name: "a controller that is no voter", config: []string{"controller.quorum.voters=2@127.0.0.1:{CPORT}"}, says: `controller\.quorum\.voters`, ours: `Add this node to controller\.quorum\.voters`},
	{name: "a controller listener that is not there", config: []string{"controller.listener.names=OTHER"}, says: `controller\.listener\.names`},
	{name: "a listener of unknown protocol", config: []string{"listeners=STRANGE://127.0.0.1:0,CONTROLLER://127.0.0.1:{CPORT}", "advertised.listeners=STRANGE://127.0.0.1:1"}, says: `STRANGE`, ours: `listener\.security\.protocol\.map`},
	{name: "two listeners on one port", config: []string{"listeners=PLAINTEXT://127.0.0.1:{PORT},CONTROLLER://127.0.0.1:{PORT}"}, says: `listeners|port`},
	{name: "advertised to nowhere", config: []string{"advertised.listeners=PLAINTEXT://0.0.0.0:{PORT}"}, says: `advertised\.listeners`},
	{name: "a log directory that is a file", config: []string{"log.dirs={HOME}/file"}, setup: func(t *testing.T, home string) { write(t, filepath.Join(home, "file"), "x") }, says: `file`},
	{name: "an unformatted directory", config: []string{"log.dirs={HOME}/empty"}, says: `meta\.properties|formatted`, ours: `format`},
	{name: "a second directory of a foreign cluster", config: []string{"log.dirs={DATA},{HOME}/foreign"}, setup: func(t *testing.T, home string) {
		write(t, filepath.Join(home, "foreign", "meta.properties"), "version=1\ncluster.id=BBBBBBBBBBBBBBBBBBBBBQ\nnode.id=1\ndirectory.id=CCCCCCCCCCCCCCCCCCCCCQ\n")
	}, says: `cluster\.?[iI]d`, ours: `foreign`},
	{name: "meta.properties of an unknown version", config: []string{"log.dirs={HOME}/future"}, setup: func(t *testing.T, home string) {
		write(t, filepath.Join(home, "future", "meta.properties"), "version=9\ncluster.id="+peer.DefaultClusterID+"\nnode.id=1\n")
	}, says: `version|meta\.properties`, ours: `future`},
}

// TestRefuse starts a node in many invalid ways. Each attempt should end with Kafka's exit status
// and an error that names the key or file, and should leave every file unchanged. Highwater's error
// should also name the solution. At the end, the node should start as before and have its records.
func TestRefuse(t *testing.T) {
	t.Parallel()
	software := peer.Software(*brokerFlag)
	n := peer.Started(t, peer.Options{Software: software})
	create(t, n.Addr(), "probe", 1)
	if err := acknowledges(n.Addr()); err != nil {
		t.Fatal(err)
	}
	own, err := os.ReadFile(n.Config())
	if err != nil {
		t.Fatal(err)
	}

	t.Run("a second process on the directory", func(t *testing.T) {
		if software == peer.Kafka {
			// Kafka's combined node opens the metadata log before it acquires the lock, which
			// corrupts the log of the first process.
			return
		}
		// Use other ports with the same directory.
		text := strings.NewReplacer(port(n.Addr()), "0", port(n.Controller()), "19").Replace(string(own))
		out, status := attempt(t, software, n.Home(), text+"advertised.listeners=PLAINTEXT://127.0.0.1:9\n")
		check(t, software, out, status, refused{says: `(?i)lock`, ours: regexp.QuoteMeta(n.Data())})
		if err := acknowledges(n.Addr()); err != nil {
			t.Errorf("the first process no longer serves: %v", err)
		}
	})
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	before := fingerprint(t, n.Data())

	t.Run("a port in use", func(t *testing.T) {
		l, err := net.Listen("tcp", n.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		out, status := attempt(t, software, n.Home(), string(own))
		check(t, software, out, status, refused{says: `(?i)address already in use`, ours: port(n.Addr())})
	})
	before = afterPort(t, software, n, before)

	fill := strings.NewReplacer("{HOME}", n.Home(), "{DATA}", n.Data(), "{PORT}", port(n.Addr()), "{CPORT}", port(n.Controller()))
	for _, r := range refusals {
		t.Run(r.name, func(t *testing.T) {
			if r.setup != nil {
				r.setup(t, n.Home())
			}
			lines := strings.Split(strings.TrimSpace(string(own)), "\n")
			for _, c := range r.config {
				key, _, _ := strings.Cut(strings.TrimPrefix(c, "!"), "=")
				lines = slices.DeleteFunc(lines, func(l string) bool { return strings.HasPrefix(l, key+"=") })
				if !strings.HasPrefix(c, "!") {
					lines = append(lines, fill.Replace(c))
				}
			}
			out, status := attempt(t, software, n.Home(), strings.Join(lines, "\n")+"\n")
			check(t, software, out, status, r)
			if after := fingerprint(t, n.Data()); after != before {
				t.Errorf("the attempt changed the data directory:\n%s", diff(before, after))
			}
		})
	}
	t.Run("no configuration file", func(t *testing.T) {
		out, status := run(t, peer.Tool(software, "server-start", filepath.Join(n.Home(), "nothing.properties")).Args)
		check(t, software, out, status, refused{says: `nothing\.properties`})
	})
	if _, err := n.Start(); err != nil {
		t.Fatalf("the node no longer starts: %v", err)
	}
	if err := acknowledges(n.Addr()); err != nil {
		t.Fatal(err)
	}
	want := int64(3)
	if software == peer.Kafka {
		want = 2 // the test with a second process, which writes one record, was skipped
	}
	if got := probeEnd(t, n.Addr()); got < want {
		t.Errorf("%d records in the log after all, want %d", got, want)
	}
}

// afterPort returns the fingerprint of the data directory after a start that found its port in use.
// Kafka may already have written to the directory at that point. Highwater must not have changed
// anything.
func afterPort(t *testing.T, software peer.Software, n peer.Node, before string) string {
	t.Helper()
	after := fingerprint(t, n.Data())
	if software == peer.Highwater && after != before {
		t.Errorf("a start that found its port in use changed the data directory:\n%s", diff(before, after))
	}
	return after
}

func port(addr string) string { _, p, _ := net.SplitHostPort(addr); return p }
