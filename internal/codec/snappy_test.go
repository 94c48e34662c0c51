package codec

import (
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
)

func TestSnappySize(t *testing.T) {
	src := make([]byte, xerialChunk+100)
	framed, _ := Compress(nil, Snappy, DefaultLevel, src)
	for _, whole := range [][]byte{framed, s2.EncodeSnappy(nil, src)} {
		if size, ok := SnappySize(whole); !ok || size != len(src) {
			t.Errorf("%d, %t", size, ok)
		}
		for end := range whole {
			size, ok := SnappySize(whole[:end])
			if got, err := Decompress(nil, Snappy, whole[:end], len(src)); ok && err == nil && size != len(got) {
				t.Errorf("%d bytes claim %d, and have %d", end, size, len(got))
			}
		}
	}
	if _, ok := SnappySize(slices.Concat(framed, framed)); ok {
		t.Error("a second header was taken for a chunk")
	}
}
