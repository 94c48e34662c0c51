package logfile

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
)

// TestSegmentList decodes the example in the docs, and no part of it.
func TestSegmentList(t *testing.T) {
	page, err := os.ReadFile(tree.Path("docs/contributors/format/segment-list.md"))
	if err != nil {
		t.Fatal(err)
	}
	b := bytes.TrimPrefix(bytes.Split(page, []byte("```"))[1], []byte("text\n"))
	want := []ListedSegment{{0, 1200, 52340, 0, true, 0}, {1200, 2450, 1048201, 0x8f3a61c07d5e2b94, false, 1767225600000}}
	if got, err := DecodeSegmentList(b); !slices.Equal(got, want) || !bytes.Equal(EncodeSegmentList(want), b) {
		t.Errorf("got %+v, %v", got, err)
	}
	for n := range b {
		if got, err := DecodeSegmentList(b[:n]); err == nil {
			t.Errorf("its first %d bytes are the list %+v", n, got)
		}
	}
}

func FuzzSegmentList(f *testing.F) {
	f.Add([]byte("0\n0 5 -1 ff own\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, _ := DecodeSegmentList(fmt.Appendf(slices.Clip(b), "%08x\n", crc32.Checksum(b, castagnoli)))
		if again, err := DecodeSegmentList(EncodeSegmentList(list)); err != nil || !slices.Equal(again, list) {
			t.Errorf("%+v becomes %+v, %v", list, again, err)
		}
	})
}
