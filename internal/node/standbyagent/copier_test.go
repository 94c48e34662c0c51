package standbyagent

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record/recordtest"
)

func TestHasGap(t *testing.T) {
	f := func(records []byte, next kafka.Offset, compacted, want bool) {
		t.Helper()
		if got := hasGap(records, next, compacted); got != want {
			t.Errorf("got %t, want %t", got, want)
		}
	}
	b := recordtest.Batch(t, recordtest.Plain(), 0, "a", "b")
	b.SetBaseOffset(5)
	f(b, 5, true, false)
	f(b, 6, true, false)
	f(b, 4, false, true)
	f(b[:len(b)-1], 4, true, false)

	const magicPosition = 16
	b[magicPosition] = 1
	f(b, 5, true, true)
	f(b, 5, false, false)

	later := recordtest.Batch(t, recordtest.Plain(), 0, "c")
	later.SetBaseOffset(6)
	f(slices.Concat(b, later), 5, false, false)
	later.SetBaseOffset(7)
	f(slices.Concat(b, later), 5, false, true)
}
