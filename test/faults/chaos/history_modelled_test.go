//go:build system

package chaos

import (
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

var modelled = flag.Bool("modelled", false, "the nodes of TestHistory have a cloud's volumes, a CPU quota, and 2 ms between them")

const (
	modelledRoundTrip = 2 * time.Millisecond
	modelledCores     = 0.4 // for each node; the clients need the rest of two cores
)

// volumes has the modelled disks by the paths of their log directories.
var volumes = map[string]*rig.Volume{}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newVolume makes a log directory a link to a modelled volume.
func newVolume(t *testing.T, dir string, size int64) {
	t.Helper()
	v, err := rig.NewVolume(size)
	succeed(t, err)
	t.Cleanup(func() { succeed(t, v.Close()) })
	succeed(t, v.Limit(rig.Cloud))
	succeed(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	succeed(t, os.Symlink(v.Path, dir))
	succeed(t, os.Remove(filepath.Join(dir, "lost+found")))
	volumes[dir] = v
}

// modelHosts gives each place a CPU quota, and replaces its way to the bridge with a slower one.
func modelHosts(t *testing.T, places []peer.Place) {
	t.Helper()
	for i := range places {
		g, err := rig.NewGroup()
		succeed(t, err)
		t.Cleanup(func() { succeed(t, g.Close()) })
		succeed(t, g.LimitCPU(modelledCores))
		places[i].Exec = append(g.Exec(), places[i].Exec...)

		ns, port := fmt.Sprintf("%s-%d", os.Getenv(inside), i+1), fmt.Sprintf("node%d", i+1)
		sh(t, "ip", "link", "delete", port)
		// A round trip between two nodes passes each of their wires twice.
		w, err := rig.NewWire(port, "eth0", modelledRoundTrip/4)
		succeed(t, err)
		t.Cleanup(func() { succeed(t, w.Close()) })
		sh(t, "ip", "link", "set", "eth0", "netns", ns)
		attach(t, os.Getenv(inside)+"-hub", ns, i+1)
		expectDelay(t, places[i].Host)
	}
}

// expectDelay checks that the refusal of a connection comes no sooner than the wire allows.
func expectDelay(t *testing.T, host string) {
	t.Helper()
	for range 2 { // the first one also waits for ARP
		began := time.Now()
		if _, err := net.Dial("tcp", host+":1"); err == nil || time.Since(began) < modelledRoundTrip/2 {
			t.Fatalf("%s has answered after %v: %v", host, time.Since(began), err)
		}
	}
}
