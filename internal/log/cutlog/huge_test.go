package cutlog

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

func TestKeepHoldsNoWholeBatch(t *testing.T) {
	recordtest.SmallMemory(t)
	const count = 1000
	entries := slices.Repeat([]recordtest.Entry{{Value: make([]byte, recordtest.Huge/count)}}, count)
	b := recordtest.Packing{Magic: 2, Codec: codec.LZ4}.Pack(t, 0, entries...)
	recordtest.Bounded(t, "Keep", func() {
		if out, err := Keep(b, func(r *record.Record) bool { return r.Offset > 0 }); err != nil || out.Count() != count-1 {
			t.Error(err)
		}
	})
}
