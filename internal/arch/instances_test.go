package arch

import (
	"bytes"
	"os"
	"testing"
)

// TestBTreeIsCompiledOnce checks that no importer of package metadata can reach the type of its
// trees. The compiler would instantiate all their methods there again; see metadata/sorted.go.
func TestBTreeIsCompiledOnce(t *testing.T) {
	for _, p := range ours(t) {
		if p.Export == "" || p.path() == "internal/metadata" {
			continue
		}
		archive, err := os.ReadFile(p.Export)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(archive, []byte("tidwall/btree.(*Map[")) {
			t.Errorf("%s compiles the B-tree again: a function of package metadata that it calls needs go:noinline", p.path())
		}
	}
}
