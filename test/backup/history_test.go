//go:build integration

package backup

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// startForkedSite returns a node that has gone back to a cold copy since its last point. It repeats
// its leader epoch and its offsets, with other records.
func startForkedSite(t *testing.T) (_ *site, store string) {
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
	return s, store
}

func TestSourceGoesBackToColdCopy(t *testing.T) {
	t.Parallel()
	s, store := startForkedSite(t)
	s.Run("backup run --once --strict"+store, 1, "forked: ", "orders-0 (offsets 0 to 1)")
	s.Run("backup restore --yes --topic orders --as now"+store, 0)
	s.expect("now", "shared", "real", "later")
	s.Run("backup restore --yes --topic orders --as before --dropped"+store, 0)
	s.expect("before", "shared", "undone")
	s.Run("backup run --once --strict"+store, 0)
}

func TestFullCopyNamesWhatItReplaces(t *testing.T) {
	t.Parallel()
	s, store := startForkedSite(t)
	s.Run("backup run --once --strict --full"+store, 1, "forked: ", "Only earlier points", "orders-0 (offsets 0 to 1)")
	s.Run("backup run --once --strict --full"+store, 0)
	s.create("other", 1)
	s.Run("topics --delete --topic orders", 0)
	s.Settle()
	s.Run("backup run --once --strict --full"+store, 1, "deleted: ", "Only earlier points", "orders-0 (offsets 0 to 2)")
	s.Run("backup run --once --strict"+store, 0)
}

// Another topic has got the name, and only one of the old partitions has records.
func TestDroppedTopicKeepsItsShape(t *testing.T) {
	t.Parallel()
	s, store := startSite(t, 1, peer.Options{}), newStore(t)
	s.create("orders", 3, "segment.ms=7200000")
	s.Produce("orders", 0, "a")
	s.Run("backup run --once --strict"+store, 0)
	s.Run("topics --delete --topic orders", 0)
	s.Settle()
	s.create("orders", 1, "segment.ms=3600000")
	s.Run("backup run --once"+store, 0, "deleted: ")
	s.Run("backup restore --yes --topic orders --as saved --dropped"+store, 0, "3 partitions", "segment.ms=7200000")
	s.expect("saved", "a")
}

// The backup has begun after a promotion. The old primary comes back, and doesn't know of that.
func TestOldPrimaryIsRefused(t *testing.T) {
	t.Parallel()
	east, west, store := startSite(t, 1, peer.Options{}), startSite(t, 1, peer.Options{ID: 11}), newStore(t)
	east.create("orders", 1)
	west.Await("standby follow --yes --source "+east.Servers(), 0, "is the standby")
	west.Await("standby switch --yes", 0)
	east.Await("standby switch --yes", 0)
	west.Await("standby status", 0, "at least 0 records", "took in the last")
	east.Freeze(east.Nodes[0])
	west.Await("standby promote --yes", 0, "is the primary")
	west.Await("backup run --once"+store, 0)
	west.Kill()
	east.Thaw(east.Nodes[0])
	east.Await("backup run --once"+store, 2, "has not taken over")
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
	west.Await("standby detach --yes", 0)
	out := west.Run("backup run --once --strict"+store, 0, "Copied 0 B")
	successor := regexp.MustCompile(`of cluster (\S+)`).FindStringSubmatch(out)[1]
	peer.Run(t, "backup expire --keep 1ms --cluster-id="+successor+store, 0)
	restoredFrom(t, store).expect("orders", "a", "b")
}
