//go:build integration

package manual

import "testing"

func TestSearchTheManual(t *testing.T) {
	t.Parallel()
	page := NewShell(t).Open(t, "docs/start/read-the-manual.md")
	page.Once("docs disk full")
	page.Once("#symptom")
	page.Done()
}
