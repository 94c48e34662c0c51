//go:build integration

package backup

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// A backup of a pair reads the primary, and goes on with its successor.
func TestSourceWithStandby(t *testing.T) {
	t.Parallel()
	east, west, store := startShop(t), startSite(t, 1, peer.Options{ID: 11}), newStore(t)
	west.Await("standby follow --yes --source "+east.Servers(), 0, "is the standby")
	west.Await("backup run --once"+store, 0)
	drill := restoredFrom(t, store)
	drill.Run("backup run --once"+store, 2, "give each cluster a store of its own")
	drill.continueShop()

	west.Await("standby status", 0, "at least 0 records", "took in the last")
	east.Kill()
	west.Await("standby promote --yes", 0, "is the primary")
	west.Await("backup run --once"+store, 0)
	restoredFrom(t, store).continueShop()
}

// A point lacks a topic that is only kept. The next one has it again, with its groups' offsets.
func TestUndeletedSource(t *testing.T) {
	t.Parallel()
	s, store := startSite(t, 1, peer.Options{}), newStore(t)
	s.Run("configs --alter --broker-defaults --add-config highwater.deleted.topics.retention.ms=86400000", 0)
	s.create("orders", 1)
	s.Produce("orders", 0, "a", "b")
	s.Await("consumer-groups --reset-offsets --group billing --topic orders --to-offset 1 --execute", 0, "NEW-OFFSET")
	s.Run("backup run --once --strict"+store, 0)
	s.Run("topics --delete --topic orders", 0)
	s.Settle()
	s.Run("backup run --once --strict"+store, 1, "deleted: ", "orders-0 (offsets 0 to 1)")
	s.Run("backup restore --yes --topic orders --as saved --dropped"+store, 0, "Restored 2 records")
	s.expect("saved", "a", "b")
	if without := restoredFrom(t, store); strings.Contains(without.Run("topics --list", 0)+without.Run("undelete --list", 0), "orders") {
		t.Error("the point has the deleted topic")
	}

	s.Run("undelete --topic orders --yes", 0)
	s.Produce("orders", 0, "c")
	s.Run("backup run --once --strict"+store, 0)
	restored := restoredFrom(t, store)
	restored.expect("orders", "a", "b", "c")
	restored.Run("console-consumer --group billing --topic orders --max-messages 1 --timeout-ms 180000", 0, "b\n")
}

func TestShareGroupGoesOn(t *testing.T) {
	t.Parallel()
	s, store := startSite(t, 1, peer.Options{Properties: peer.QuickShares}), newStore(t)
	s.create("jobs", 1)
	s.Produce("jobs", 0, "a", "b")
	s.BeginShared("workers", "jobs", "a", "b")
	s.Produce("jobs", 0, "c", "d")
	s.Run("backup run --once --strict"+store, 0)
	restoredFrom(t, store).ExpectShared("workers", "jobs", "c", "d")
}
