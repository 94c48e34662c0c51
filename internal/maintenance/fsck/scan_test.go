package fsck

import (
	"testing"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/record/recordtest"
)

func TestHugeRecordIsNoDefect(t *testing.T) {
	recordtest.SmallMemory(t)
	for _, p := range []recordtest.Packing{{Magic: 2, Codec: codec.Zstd}, {Magic: 1, Codec: codec.LZ4}} {
		b := p.Bomb(t, 1000)
		recordtest.Bounded(t, p.String(), func() {
			if in := readRecords(b); in != (contents{records: 3}) {
				t.Errorf("%v: %+v", p, in)
			}
		})
	}
}
