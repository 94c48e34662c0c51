//go:build integration

package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// The node repeats its leader epoch and its offsets, with other records.
func TestSourceGoesBackToColdCopy(t *testing.T) {
	t.Parallel()
	s, store, cold := startSite(t, 1, peer.Options{}), newStore(t), filepath.Join(t.TempDir(), "cold")
	data := s.Nodes[0].Data()
	s.create("orders", 1)
	s.Produce("orders", 0, "shared")
	s.Stop()
	must.Succeed(t, os.CopyFS(cold, os.DirFS(data)))
	s.Start()
	s.Produce("orders", 0, "undone")
	s.Run("backup run --once --strict"+store, 0)

	s.Stop()
	must.Succeed(t, os.RemoveAll(data))
	must.Succeed(t, os.CopyFS(data, os.DirFS(cold)))
	s.Start()
	s.Produce("orders", 0, "real")
	s.Produce("orders", 0, "later")
	s.Run("backup run --once --strict"+store, 1, "forked: ", "orders-0 (offsets 0 to 1)")
	s.Run("backup restore --yes --topic orders --as now"+store, 0)
	s.expect("now", "shared", "real", "later")
	s.Run("backup restore --yes --topic orders --as before --dropped"+store, 0)
	s.expect("before", "shared", "undone")
	s.Run("backup run --once --strict"+store, 0)
}

func TestSwitchAndSwitchBack(t *testing.T) {
	t.Parallel()
	east, west, store := startSite(t, 1, peer.Options{}), startSite(t, 1, peer.Options{ID: 11}), newStore(t)
	east.create("orders", 1)
	east.Produce("orders", 0, "a")
	west.Await("standby follow --yes --source "+east.Servers(), 0, "is the standby")
	east.Run("backup run --once --strict"+store, 0)
	for _, next := range []*site{west, east} {
		next.Await("standby switch --yes", 0)
		east.Await("backup run --once --strict"+store, 0, "Copied 0 B")
		next.Produce("orders", 0, "b")
		west.Run("backup run --once --strict"+store, 0)
	}
	restoredFrom(t, store).expect("orders", "a", "b", "b")
}

// The backup has a record that the promoted standby lacks. It copies only what follows the fork.
func TestPromotionNeedsNoFullCopy(t *testing.T) {
	t.Parallel()
	east, west, store := startSite(t, 1, peer.Options{}), startSite(t, 1, peer.Options{ID: 11}), newStore(t)
	east.create("orders", 1)
	east.Produce("orders", 0, "a")
	west.Await("standby follow --yes --source "+east.Servers(), 0, "is the standby")
	west.Await("standby status", 0, "at least 0 records", "took in the last")
	east.Run("backup run --once --strict"+store, 0)
	west.Stop()
	east.Produce("orders", 0, "lost", "lost")
	east.Run("backup run --once --strict"+store, 0)
	east.Kill()
	west.Start()
	west.Await("standby promote --yes", 0, "is the primary")
	west.Await("get-offsets --topic orders", 0, "orders:0:1")
	west.Run("backup run --once"+store, 0, "Copied 0 B", "forked: ", "orders-0 (offsets 0 to 2)")
	west.Produce("orders", 0, "b")
	west.Run("backup run --once --strict"+store, 0)
	peer.Run(t, "backup expire --keep 1ms"+store, 0)
	restoredFrom(t, store).expect("orders", "a", "b")
}
