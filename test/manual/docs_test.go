//go:build integration

package manual

import "testing"

func TestSearchTheManual(t *testing.T) {
	t.Parallel()
	page := NewShell(t).Open(t, "docs/start/install.md").Section("The manual")
	page.Once("docs disk full")
	page.Once("#symptom")
	page.Done()
}
