//go:build integration

package backup

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// Release 0.5.0 and this one take turns in a store, until it is upgraded.
func TestBackupFormats(t *testing.T) {
	t.Parallel()
	released, err := peer.Released("418fc58d")
	must.Succeed(t, err)
	c, store := startSite(t, 1, peer.Options{}), newStore(t)
	once := "run --once --bootstrap-server " + c.Servers() + store
	old := func(command, want string) {
		t.Helper()
		out, _ := exec.Command(released, strings.Fields("backup "+command)...).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Fatalf("release 0.5.0, %s: %s", command, out)
		}
	}
	c.create("t", 1)
	c.create("gone", 1)
	c.Produce("t", 0, "a")
	old(once, "Point")
	c.Produce("gone", 0, "a") // into a pack of its own
	old(once, "Point")
	c.Run("topics --delete --topic gone", 0)
	c.Settle()
	peer.Run(t, "backup "+once, 0, "Copied 0 B", "gone-0")
	old("expire --keep 1ms"+store, "Removed 2 points")
	c.Run("backup restore --yes --topic gone --dropped"+store, 0, "Restored 1 record")
	c.Produce("t", 0, "b")
	old(once, "Point")
	old("verify"+store, "3 records")

	peer.Run(t, "backup upgrade --yes"+store, 0, "Release 0.5.0 can't use the store")
	for range 2 {
		old(once, "use a newer release")
		old("expire --keep 1ms"+store, "use a newer release")
		peer.Run(t, "backup verify"+store, 0, "3 records")
		peer.Run(t, "backup "+once, 0)
	}
}
