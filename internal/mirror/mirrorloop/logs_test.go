package mirrorloop

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Positions store this hash. The value is that of release 0.4.0.
func TestContentHash(t *testing.T) {
	r := &kgo.Record{Key: []byte("k"), Value: []byte("v"), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("x")}}}
	if got := entryOf(r).Content; got != 0x8c9d05da5c6313a7 {
		t.Errorf("got %#x", got)
	}
}
