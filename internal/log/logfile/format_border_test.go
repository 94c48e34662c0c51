package logfile

import (
	"bytes"
	"os"
	"testing"

	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/testkit/tree"
)

// TestBorder decodes the example in the docs, and no part of it.
func TestBorder(t *testing.T) {
	page, err := os.ReadFile(tree.Path("docs/contributors/format/border.md"))
	if err != nil {
		t.Fatal(err)
	}
	text := bytes.TrimPrefix(bytes.Split(page, []byte("```"))[1], []byte("text\n"))
	want := border.Border{Offset: 1200, Unchecked: border.Span{First: 2450, End: 3000}, GivenUp: []border.Span{{First: 1500, End: 1504}}}
	if got, err := DecodeBorder(text); !got.Equal(want) || !bytes.Equal(EncodeBorder(want), text) {
		t.Errorf("got %+v, %v, and want the text\n%s", got, err, EncodeBorder(want))
	}
	for n := range text {
		if got, err := DecodeBorder(text[:n]); err == nil {
			t.Errorf("its first %d bytes are the border %+v", n, got)
		}
	}
}
