package share

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestCombine compares Combine with a model that looks at each offset.
func TestCombine(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		var in, want []Batch
		for range r.IntN(9) {
			first := r.Int64N(30)
			in = append(in, Batch{first, first + r.Int64N(12) - 1, Status(r.IntN(5)), int16(r.IntN(3))})
		}
		start := r.Int64N(10) - 1
		for at := start; at < 50; at++ {
			best := Batch{at, at, 0, -1}
			for _, b := range in {
				if b.First <= at && at <= b.Last && (b.Count > best.Count || (b.Count == best.Count && b.Status > best.Status)) {
					best.Count, best.Status = b.Count, b.Status
				}
			}
			if best.Count >= 0 {
				want = Append(want, best)
			}
		}
		if got := Combine(start, in); !slices.Equal(got, want) {
			t.Fatalf("%v from %d: got %v, want %v", in, start, got, want)
		}
	}
}

func TestParseKey(t *testing.T) {
	f := func(text string, want bool) {
		t.Helper()
		if k, ok := ParseKey(text); ok != want || (ok && k.String() != text) {
			t.Errorf("%q: %v, %v", text, k, ok)
		}
	}
	f("g:AAAAAAAAAAAAAAAAAAAAdw:3", true)
	f("a:b:AAAAAAAAAAAAAAAAAAAAdw:0", true)
	f(" :AAAAAAAAAAAAAAAAAAAAdw:0", false)
	f("g:AAAAAAAAAAAAAAAAAAAAdw:x", false)
	f("g:topic:0", false)
	f(":", false)
	f("", false)
}
