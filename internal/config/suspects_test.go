package config

import "testing"

func TestStrayPunctuation(t *testing.T) {
	for text, suspect := range map[string]bool{
		"east # the old site": true, "${CLUSTER}/": true, "$LOG_DIR/s.log": true, "\u00e2\u0080\u009ca/": true,
		"prod/ #2026 cluster": true, "row #2 # east": true, "row #1, row #2": false,
		"row #2": false, "${env:CLUSTER}/": false, "ann:$2a$10$ABC/d": false,
	} {
		if got := strayPunctuation(text); (got != "") != suspect {
			t.Errorf("%q: got %q", text, got)
		}
	}
}
