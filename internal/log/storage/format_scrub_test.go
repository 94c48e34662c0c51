package storage

import (
	"os"
	"strings"
	"testing"
)

// TestScrubFormat decodes the example of the docs, also cut at every byte.
func TestScrubFormat(t *testing.T) {
	page, err := os.ReadFile("../../../docs/contributors/format/scrub-checkpoint.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "```text\n")
	text, _, _ = strings.Cut(text, "```")
	for n := 2; n <= len(text); n++ {
		s, err := decodeScrub([]byte(text[:n]))
		if whole := text[n-1] == '\n'; (err == nil) != whole || (whole && string(encodeScrub(s)) != text[:n]) {
			t.Errorf("%q: got %+v, %v", text[:n], s, err)
		}
	}
	if s, _ := decodeScrub([]byte(text)); s.Next.Offset != 52001 || len(s.Damaged) != 1 || s.Damaged[0].Partition.Topic != "orders" {
		t.Errorf("got %+v", s)
	}
}
