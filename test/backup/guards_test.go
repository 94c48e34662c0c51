//go:build integration

package backup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

func TestRunReplacesBadObjects(t *testing.T) {
	t.Parallel()
	s, dir := startSite(t, 1, peer.Options{}), t.TempDir()
	store := " --store file://" + dir
	onlyPack := func() string {
		packs, err := filepath.Glob(dir + "/packs/*/*/*")
		if len(packs) != 1 {
			t.Fatalf("the packs are %v, %v", packs, err)
		}
		return packs[0]
	}
	s.create("orders", 1)
	s.Produce("orders", 0, "a", "b")
	s.Run("backup run --once"+store, 0)
	s.Run("backup run --once --topics order"+store, 2, "no point is stored")
	must.Succeed(t, os.Remove(onlyPack()))
	s.Run("backup run --once"+store, 0, "an object is missing")
	peer.Run(t, "backup verify"+store, 0, "2 records")

	damaged := onlyPack()
	b, err := os.ReadFile(damaged)
	must.Succeed(t, err)
	b[len(b)/2] ^= 1
	must.Succeed(t, os.WriteFile(damaged, b, 0o600))
	peer.Run(t, "backup verify"+store, 1, filepath.Base(damaged), "--full")
	s.Run("backup run --once --full"+store, 0)
	peer.Run(t, "backup expire --keep 1ms"+store, 0)
	peer.Run(t, "backup verify"+store, 0, "2 records")
	if onlyPack() == damaged {
		t.Error("the damaged pack has stayed")
	}
}

// Without Read, the login can't see the topic. It must not count as deleted.
func TestTopicStaysWithoutItsACL(t *testing.T) {
	eachSoftware(t, func(t *testing.T, o peer.Options) {
		const acl = "--allow-principal User:backup --operation Read --topic orders"
		s, store := startGuarded(t, o, "backup"), newStore(t)
		once := "backup run --once" + store + s.as("backup")
		s.create("orders", 1)
		s.Produce("orders", 0, "a", "b")
		s.addACL(acl)
		peer.Run(t, once, 0)
		s.Run("acls --remove --force "+acl, 0)
		s.Settle()
		peer.Run(t, once, 1, "has lost Read", "orders-0")
		peer.Run(t, "backup verify"+store, 0, "2 records")
		peer.Run(t, once+" --exclude-topics orders", 0)
	})
}

// spoil damages the objects of a kind, except for some.
func spoil(t *testing.T, dir, kind string, except []string) {
	for _, name := range objectsOf(t, dir, kind) {
		if !slices.Contains(except, name) {
			b, err := os.ReadFile(name)
			must.Succeed(t, err)
			b[len(b)/2] ^= 1
			must.Succeed(t, os.WriteFile(name, b, 0o600))
		}
	}
}

func objectsOf(t *testing.T, dir, kind string) []string {
	names, err := filepath.Glob(dir + "/" + kind + "/*/*/*")
	must.Succeed(t, err)
	return names
}

func TestRestoreSkipsLostRecords(t *testing.T) {
	t.Parallel()
	s, dir := startSite(t, 1, peer.Options{}), t.TempDir()
	store := " --store file://" + dir
	s.create("orders", 2)
	s.Produce("orders", 0, "a")
	s.Run("backup run --once"+store, 0)
	spoil(t, dir, "indexes", nil)
	peer.Run(t, "backup verify"+store, 1, "All records can be restored")
	s.Run("backup restore --yes --topic orders --as rebuilt"+store, 0, "These indexes are lost", "Restored 1 record")
	s.Run("backup run --once"+store, 0, "writing it again")
	peer.Run(t, "backup verify"+store, 0)

	first := objectsOf(t, dir, "packs")
	s.Produce("orders", 0, "lost")
	s.Produce("orders", 1, "lost", "lost")
	s.Run("backup run --once"+store, 0)
	spoil(t, dir, "packs", first)
	s.Produce("orders", 0, "c")
	s.Run("backup run --once"+store, 0)
	peer.Run(t, "backup expire --keep 1ms"+store, 2, "nothing was removed")

	holes := []string{"orders-0: offsets 1 to 1", "orders-1: offsets 0 to 1", "Markers may be lost"}
	s.Run("backup restore --yes --topic orders --as part"+store, 2, "add --skip-lost")
	s.Run("backup restore --yes --topic orders --as part --skip-lost"+store, 0, holes...)
	s.expect("part", "a", "c")
	target := startSite(t, 1, peer.Options{})
	target.Run("backup restore --yes"+store, 2, "add --skip-lost")
	target.Run("backup restore --yes --skip-lost"+store, 0, holes...)
	target.Await("get-offsets --topic orders", 0, "orders:0:3", "orders:1:2")
	target.Produce("orders", 1, "d")
	target.expect("orders", "a", "c", "d")

	s.Run("backup run --once --check-every 1s --topics orders"+store, 0, "copying its partition again")
	peer.Run(t, "backup verify"+store, 0, "5 records")
	peer.Run(t, "backup expire --keep 1ms"+store, 0)
}
