//go:build integration

package backup

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// This release only reads and expires a store of release 0.5.0, until it is upgraded.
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
	for _, value := range []string{"a", "b", "c"} {
		c.Produce("t", 0, value)
		old(once, "Point")
	}
	for _, more := range []string{"", " --full", " --dry-run"} {
		peer.Run(t, "backup "+once+more, 2, "highwater backup upgrade", "space for a second copy: up to about")
	}
	peer.Run(t, "backup expire --keep 1ms"+store, 0, "Removed 2 points")
	c.Run("backup restore --yes --topic t --as back"+store, 0, "Restored 3 records")
	c.Run("topics --delete --topic back", 0)
	c.Settle()
	old("verify"+store, "3 records")

	peer.Run(t, "backup upgrade --yes"+store, 0, "Release 0.5.0 can't use the store")
	for range 2 {
		old(once, "use a newer release")
		old("expire --keep 1ms"+store, "use a newer release")
		peer.Run(t, "backup verify"+store, 0, "3 records")
		peer.Run(t, "backup "+once, 0)
	}
}
