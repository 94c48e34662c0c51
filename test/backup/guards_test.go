//go:build integration

package backup

import (
	"os"
	"path/filepath"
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
