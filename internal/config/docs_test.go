package config

import (
	"flag"
	"os"
	"path/filepath"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write docs/reference/config.md again")

// TestDocs verifies that the reference page in docs is up to date with the tables. `make docs`
// regenerates the page.
func TestDocs(t *testing.T) {
	path := filepath.Join("..", "..", "docs", "reference", "config.md")
	if *rewrite {
		if err := os.WriteFile(path, []byte(Markdown()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(page) != Markdown() {
		t.Error("docs/reference/config.md is not what the tables say: run `make docs`, read the diff and commit it")
	}
}
