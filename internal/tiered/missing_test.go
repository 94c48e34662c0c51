package tiered

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestMissingSegmentsOnlyFillIn(t *testing.T) {
	var c Catalog
	upload(&c, 10, 30, 0, CopyFinished)
	c.SetMissing(Partition{}, kafka.UUID{10, 30}, true)
	f := func(start, end kafka.Offset, want string) {
		t.Helper()
		upload(&c, start, end, 0, CopyFinished)
		v := NewView(c.List(Partition{}), History{[]Epoch{{}}, 100})
		replaced := v.Replaces(c.Segment(Partition{}, kafka.UUID{10, 30}))
		if got := RangesOf(v.Unreadable(0, 100)).String(); got != want || v.Covered(0) < 30 || replaced != (want == "") {
			t.Errorf("unreadable: %s; covered up to %d; replaced: %t", got, v.Covered(0), replaced)
		}
	}
	f(0, 10, "10-29")
	f(15, 20, "10-14, 20-29")
	f(5, 15, "20-29")
	f(20, 35, "")
}

func TestGapStays(t *testing.T) {
	var c Catalog
	for _, s := range [][2]kafka.Offset{{0, 10}, {20, 30}, {30, 40}, {25, 35}} {
		upload(&c, s[0], s[1], 0, CopyFinished)
	}
	f := func(r Retention, want string) {
		t.Helper()
		v, m := NewView(c.List(Partition{}), History{[]Epoch{{}}, 100}), Marks{0, 40, 100}
		if got := fmt.Sprint(v.NewStart(m, r, 0, 100), " ", RangesOf(v.Gaps(m))); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(Retention{0, -1}, "10 10-19")
	upload(&c, 25, 35, 0, DeleteStarted) // it was a duplicate
	f(Retention{-1, -1}, "0 10-19")
	f(Retention{-1, 100}, "30 10-19")
	upload(&c, 20, 30, 0, DeleteStarted)
	f(Retention{-1, -1}, "30 ")
}
