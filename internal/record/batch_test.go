package record

import "testing"

// Digests are stored on disk. The value follows from the formula in
// docs/contributors/format/segment-list.md.
func TestDigest(t *testing.T) {
	b := Batch{7: 42, 15: 3, 16: 2, 20: 9}
	if got := b.Digest(); got != 0xcd1ba28878b6ff2c {
		t.Errorf("got %#x", got)
	}
}
